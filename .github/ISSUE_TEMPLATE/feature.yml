name: Feature request
description: Propose a new feature or a change in behavior.
body:
  - type: textarea
    id: goal
    attributes:
      label: Goal
      description: Describe the task that you cannot complete, and your current workaround.
    validations:
      required: true
  - type: textarea
    id: proposal
    attributes:
      label: Proposal
      description: Show the command, setting or label that you would like to use.
  - type: textarea
    id: environment
    attributes:
      label: Environment
      description: >-
        List your container runtimes and the number of nodes. If your setup matters, attach the archive from
        `dcos-net report`. It contains a node's status, settings, logs and network state without secrets; read it before
        you attach it.
