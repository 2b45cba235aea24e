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
      label: Saved verdict or capture
      description: |
        With one of these we can reproduce the problem without your cluster.

        - For a wrong answer of `quorate check`: run `quorate check --replay ID --save verdict.json` with the verdict's id.
        - For a false or missing alert, or a node that is read incorrectly: run `quorate-agent capture --out DIR` on the affected nodes, and pack DIR as a .tar.gz file.

        Both contain the names and addresses of your nodes. Look through them before you attach them.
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
