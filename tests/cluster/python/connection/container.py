"""An Ansible connection plugin for the containers of a test cluster.

QUORATE_CONTAINERS is a directory with one program per node, which runs a command in that node's
container. The containers share all files except /etc, /var and /run.
"""

import os
import shlex

from ansible.plugins.connection.local import DOCUMENTATION as LOCAL
from ansible.plugins.connection.local import Connection as Local

DOCUMENTATION = LOCAL.replace("name: local", "name: container")


class Connection(Local):
    # The `reboot` task uses this name to tell that the target is not the control machine.
    transport = "container"

    def exec_command(self, cmd, in_data=None, sudoable=True):
        enter = os.path.join(os.environ["QUORATE_CONTAINERS"], self._play_context.remote_addr)
        return super().exec_command(shlex.join([enter, "sh", "-c", cmd]), in_data, sudoable)

    def reset(self):
        pass
