# Dynamic configuration of a Temporal server for workflows with short steps; see docs/deploying.md.
# The server reads the file while it runs: dynamicConfigClient.filepath in its configuration.

# How often each shard looks for new steps of its workflows. By default 20 times a second: a workflow
# with faster steps, or all workflows of a small server together, waits up to 50 ms for each step.
# history.persistenceMaxQPS still protects the database.
history.transferProcessorMaxPollRPS:
  - value: 2000

# A worker gets the activities that its workflows schedule immediately, without a poll.
# This is the default from server 1.32 on.
system.enableActivityEagerExecution:
  - value: true
