# Sends each argument to Ceph as a JSON command, and prints the answers in the format of `ceph`.
import errno, os, sys

# Python runs without `site`, which is slow. Only another place than Debian's needs it.
sys.path.append("/usr/lib/python3/dist-packages")
try:
    import rados
except ImportError:
    import site
    site.main()
    import rados

def main():
    cluster = rados.Rados(name="client.admin", conffile=rados.Rados.DEFAULT_CONF_FILES)
    cluster.connect()
    for command in sys.argv[1:]:
        code, output, message = cluster.mon_command(command, b"")
        print(output.decode(errors="replace").strip())
        if code:
            print(f"Error {errno.errorcode.get(-code, code)}: {message}")
            return 1
        print(message)
    return 0

try:
    status = main()
except rados.Error as error:
    print(error)
    status = 1
sys.stdout.flush()
# An orderly shutdown of the client would only take time.
os._exit(status)
