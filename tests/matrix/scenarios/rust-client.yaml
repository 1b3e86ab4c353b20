# Ordinary, odd and malformed calls get the responses of an in-process decider.
only: [node, cluster, agent]
steps:
  - suite: rust_client
