name: Bug report
description: A wrong verdict, a false or missing alert, or anything else that does not work.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Do not report vulnerabilities here. See SECURITY.md.
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Include the command and its output, or the alert.
    validations:
      required: true
  - type: textarea
    id: evidence
    attributes:
      label: Recording
      description: |
        With a recording we can reproduce the problem without your cluster. Names and addresses in it are replaced, except for plain numbers and technical words such as `backup`. Read it with `zless` before you attach it.

        - A wrong alert: `quorate export 12`, with the number of the problem.
        - A wrong answer of `quorate check`: run the `quorate export` command in the last line of `quorate check -v`.
        - A missing alert: `quorate export`, within ten minutes.

        For a node that is read incorrectly, run `quorate-agent capture --out DIR` there, and pack DIR as a .tar.gz file. That has the real names.
        Look through any file before you attach it.
  - type: input
    id: versions
    attributes:
      label: Versions
      description: The output of `quorate --version` and `pveversion`.
    validations:
      required: true
  - type: textarea
    id: cluster
    attributes:
      label: Your cluster
      description: Number of nodes, corosync links, bonds, QDevice, HA, Ceph.
