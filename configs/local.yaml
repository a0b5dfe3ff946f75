# A cluster on this machine: what `concord` starts when it is told nothing else.
# Every option stands here with its default and the reason for it. Unknown options are mistakes, not ignored.
# A size or a duration can have a unit, as in 512Mi or 2s. A plain number is bytes or milliseconds.

# Version of this file's format. Required, so that a later Concord can tell what an old file meant.
version: 1

# Name of the cluster, 1 to 32 letters, digits, - and _, the first a letter. Required. Nodes and clients of another name
# are refused, so two clusters on one machine never mix, whatever their ports.
cluster: local

# Folder of all data of the local nodes, one folder a node in it. Required. A relative one counts from this file, so that
# the cluster is the same one from wherever it is started. Below node_modules, where npm deletes what it did not install, it
# stands for a folder of the same name in the user's data folder: ~/.local/share/concord/local, or as XDG_DATA_HOME says.
# `--data` overrides it. One keeper owns a folder at a time.
data: ../data/local

# The local nodes, 1 to 9: name and address. Required. Three keep working when any one is lost; two need both.
# The cluster begins with these. A node that is written here later joins at the next start; those that came by the word
# `add` need not stand here. To take a line away removes nobody: that is the word `remove`, and who was removed stays away,
# also if it stands here. Addresses may change while the cluster is stopped. Only loopback addresses (127.x.x.x, "[::1]:7101"): local
# nodes have no certificate, and let everybody in who reaches them. Ports below 32768 are never taken by outgoing connections
# on Linux, so a stopped node finds its port free again.
nodes:
  n1: 127.0.0.1:7101
  n2: 127.0.0.1:7102
  n3: 127.0.0.1:7103

# The replication factor of a new cluster, 1 to 9. Default 3, which survives one node failure; 5 survives two, with five
# nodes. It is only read at the first start: `concord replicas 5` changes it later.
#replicas: 3

# The zone of each node. Default: none. Replicas are spread over zones, and move when a zone changes.
#zones: { n1: a, n2: b, n3: c }

# Each node answers /metrics, /healthz and /readyz by HTTP on a port of its own, so far behind the one above: n1 on 17101. 1 to 65534.
# Without this line there is no such port.
http_offset: 10000

# Time a node has to stop by itself, ms, 100 to 20000. Default 5000: handing over leadership takes milliseconds, closing
# the log rarely a second. After it the node is killed, which loses nothing acknowledged; it only takes longer to start.
stop_grace_ms: 5000

# What a node may keep in memory of messages and of state that is not on its disk yet, bytes, 1048576 to 68719476736.
# Default 268435456 (256 MiB): a node takes that and some 100 MB for everything else. Bodies of messages that go beyond
# half of it are read back from the disk when they are wanted; their index, 16 bytes a message, always stays.
memory_budget: 268435456

# Log that a node may keep on its disk, bytes, 67108864 to 1099511627776. Default 536870912 (512 MiB): a member that was
# away while less than half of it went by catches up from the log; one that was away for longer gets a snapshot of all state.
log_budget: 536870912

# Time after which the log gets what was written to the cache, ms, 10 to 60000. Default 1000; here 5000, so that one can see it
# happen: until then the newest value is in the memory of two nodes, and the key has the letter M. However often it is written,
# the log gets one entry for each such time. Only the loss of both nodes at once takes back what was written since.
cache_flush_ms: 5000

# Keys that the cache of a node holds, 1 to 10000000. Default 50000. Beyond that those used longest ago make room: nothing is
# lost, the next read fetches them again.
cache_lines: 50000

# Bytes of these keys and their values, 1048576 to 68719476736. Default 67108864 (64 MiB). Beyond that it is the same.
cache_bytes: 67108864
