# The local cluster, which `concord up` starts. Besides the options below, this file accepts every numeric node setting
# of node/docs/settings.md. Unknown options are errors. A size or a duration can have a unit, as in 512Mi or 2s. A plain
# number is bytes or milliseconds. A change applies after `concord down`, but `shards` and `replicas` apply only to a
# new cluster.

# Version of the file format. Required, so that later releases can read old files correctly.
version: 1

# Cluster name: 1 to 32 letters, digits, - and _, starting with a letter. Required. Nodes and clients that specify
# another cluster name are rejected, so two clusters on one machine cannot mix, whatever their ports.
cluster: local

# Data directory, with one subdirectory per node. Required; `--data` overrides it. A relative path is resolved from this
# file, so the working directory does not matter. A path inside node_modules, where npm would delete the data, is
# replaced by a directory of the same name in the user's data directory: ~/.local/share/concord/local, or under
# XDG_DATA_HOME. Only one local cluster can use a data directory at a time.
data: ../data/local

# Names and addresses of the initial nodes, 1 to 9. Required. Three nodes tolerate one failure; two nodes tolerate none.
# A node that you add here later joins at the next start. Nodes created with the `add` command need not be listed.
# Deleting a line does not remove a node: use the `remove` command. A removed node stays removed even if it is listed.
# You can change addresses while the cluster is stopped. They must be loopback addresses (127.x.x.x or "[::1]:7101"),
# because local nodes have no TLS or authentication. Prefer ports below 32768: Linux does not assign them to outgoing
# connections, so they are still free when a node restarts.
nodes:
  n1: 127.0.0.1:7101
  n2: 127.0.0.1:7102
  n3: 127.0.0.1:7103

# The replication factor of a new cluster, 1 to 9. Default 3, which survives one node failure; 5 survives two, with five
# nodes. It is only read at the first start: `concord replicas 5` changes it later.
#replicas: 3

# The zone of each node. Default: none. Replicas are spread over zones, and move when a zone changes.
#zones: { n1: a, n2: b, n3: c }

# Each node serves /metrics, /healthz and /readyz over HTTP on its own port plus this offset, so n1 uses 17101. Range: 1
# to 65534. Default: no HTTP port.
http_offset: 10000

# Time for a node to shut down gracefully before it is killed, in ms. Range: 100 to 20000. Default: 5000. Transferring
# leadership takes milliseconds, and closing the log rarely takes a second. A killed node loses no acknowledged data,
# but takes longer to start.
stop_grace_ms: 5000

# Election timeout: how long followers wait for a silent leader. Range: 50ms to 1m. Default: 1s. With a long timeout, you
# can follow an election on the screen, and start it yourself with the command `timeout`.
#election_ms: 1s

# Interval between Raft heartbeats; at most a third of election_ms. Range: 5ms to 10s. Default: 100ms.
#heartbeat_ms: 100ms

# Memory per node for messages and for state that is not yet on disk, in bytes. Range: 1048576 to 68719476736. Default:
# 268435456 (256 MiB), or less if the nodes would not fit the memory limit of their container. Message bodies that do
# not fit are read from disk on demand. See node/docs/sizing.md for the total memory of a node.
#memory_budget: 268435456

# Disk space per node for the Raft log, in bytes. Range: four times segment_bytes (by default 67108864) to 1099511627776.
# Default: 536870912 (512 MiB). A node that has missed less than half of this amount catches up from the log; otherwise
# it receives a full snapshot.
log_budget: 536870912

# Delay before a write with `memory` durability is flushed to the Raft log, in ms. Range: 10 to 60000. Default: 1000;
# this file uses 5000 so that you can watch the flush. Until then, the key is in state M and its newest value is in
# memory on two nodes. The log gets one entry per interval, however often the key is written. Unflushed writes are lost
# only if both nodes fail together.
cache_flush_ms: 5000

# Maximum number of keys in each node's cache. Range: 1 to 10000000. Default: 50000. Beyond that, the least recently
# used copies are dropped. No data is lost: the next read fetches the key again.
cache_lines: 50000

# Maximum size of the keys and values in each node's cache, in bytes. Range: 1048576 to 68719476736. Default: 67108864
# (64 MiB), or less under a memory limit. Beyond that, the least recently used copies are dropped.
#cache_bytes: 67108864

# Maximum size of the keys that were written as evictable, in bytes per node. Range: 1048576 to 1099511627776. Default:
# 1073741824 (1 GiB), or less on a small disk. Beyond that, the least recently used of those keys are deleted.
#evictable_bytes: 1073741824
