name: Bug report
description: Report a fault in dcos-net or its manual.
body:
  - type: markdown
    attributes:
      value: Do not describe a vulnerability here. Follow the security policy in SECURITY.md instead.
  - type: textarea
    id: problem
    attributes:
      label: Problem
      description: Describe the expected and the actual behavior. If traffic fails, include the output of `dcos-net trace`.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: Steps to reproduce
      description: List the commands, and any Compose file, policy or labels. Remove join tokens and other secrets.
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `dcos-net version`, including the commit
    validations:
      required: true
  - type: input
    id: runtime
    attributes:
      label: Container runtime
      description: The name and version of Docker, Podman, containerd, Nomad or Mesos
  - type: textarea
    id: report
    attributes:
      label: Report
      description: >-
        Run `dcos-net report` as root on each affected node, and attach the archives here. An archive contains the
        node's status, settings and recent logs, its links, routes and firewall rules, the cluster's nodes and virtual
        IPs, and the versions of the operating system and kernel. Secrets are removed, and node names and public
        addresses are replaced. Private addresses and the names of networks, workloads and domains can remain, so read
        the archive before you attach it to this public issue.
