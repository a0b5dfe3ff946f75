# The first of three nodes, each on a machine of its own: start it by `concord-node --config node.yaml`.
# Each setting is a flag too (--election-ms) and a variable (CONCORD_NODE_ELECTION_MS). Flags count before variables, variables before this file.

# Version of this file's format.
version: 1

# --- the node ---
# its name, for example n1
id: n1
# where it listens
listen: 10.0.0.11:7101
# where others reach it, if that is not where it listens
#advertise:
# where it answers /metrics, /healthz and /readyz to everybody, by plain HTTP; nowhere when left out
#http:
# folder for its log and identity, on a local disk
data: /var/lib/concord
# failure domain of the node, such as a rack or an availability zone; replicas are spread over zones
#zone:

# --- its cluster ---
# name of the cluster: others are refused
#cluster: concord
# all first members: n1=host:port,n2=...; a node that is none of them joins through them
peers: { n1: "10.0.0.11:7101", n2: "10.0.0.12:7101", n3: "10.0.0.13:7101" }
# instead of peers: members of a cluster that is there, one or more
#join:
# let an empty data directory start a new cluster; set it to false once the cluster exists
#bootstrap: true
# after losing its data and being removed, join again as ID-r2, ID-r3 and so on
#rejoin: false

# --- who may connect ---
# certificate of the cluster (PEM), with those between it and its authority
cert: /etc/concord/cert.pem
# its private key (PEM)
key: /etc/concord/key.pem
# authorities that may vouch for the other nodes (PEM)
ca: /etc/concord/ca.pem
# name for which the certificates of nodes are; else the first DNS name in cert
#tls_name:
# let everybody in who reaches the port, and read along: without cert, beyond this machine
#insecure: false
# connections at a time, where there are descriptors for them, 80 to 65536
#connections: 1024

# --- a new cluster ---
# parts into which queues and keys are divided, for ever, 1 to 64
#shards: 32
# initial replication factor: 3 survives one node failure, 5 two; `concord replicas` changes it later, 1 to 9
#replicas: 3
# older name of replicas, 1 to 9
#copies: 3
# backup with which it begins, on one node; of no effect once the data folder has a node
#from:

# --- time ---
# silence after which the others take over the part of a node: longer than a restart, 1s to 1d
#replace_ms: 5m
# silence after which a new leader is elected: longer than any pause of a busy machine, 50ms to 1m
#election_ms: 1s
# interval of heartbeats, a third of election_ms at most, 5ms to 10s
#heartbeat_ms: 100ms
# interval at which the replicas of each Raft group compare their state; 0: only on demand, 0 to 7d
#compare_ms: 15m

# --- memory and disk ---
# length of a log segment: small ones are given back sooner, large ones cost less, 64KiB to 1GiB
#segment_bytes: 16MiB
# bytes of messages and of unwritten state in memory; a node takes some 100 MB beside it, 1MiB to 64GiB
#memory_budget: 256MiB
# bytes of log on disk, four segments at least; half is kept for members that were away for a short while, 1MiB to 1TiB
#log_budget: 512MiB
# how long the log may be behind what two caches have in memory, 10ms to 1m
#cache_flush_ms: 1s
# keys that its cache holds, 1 to 10000000
#cache_lines: 50000
# bytes of these keys and their values, 1MiB to 64GiB
#cache_bytes: 64MiB

# --- monitoring ---
# lowest level that is logged: info, warn or error; audit records are logged at every level
#log_level: info
# log file, or stdout; by default stdout under systemd and in a container, else node.log in data
#log_file:
# size at which the log file is renamed to NAME.old, which replaces the previous one, 1MiB to 1TiB
#log_file_bytes: 64MiB
# maximum number of queues for which this node reports metrics by name, 0 to 500
#queue_metrics: 100
# show queue names on /metrics, which has no authentication; on by default only if the client port is as open
#public_queue_metrics: false

# --- tests ---
# take faults on order: whoever may operate it may break this node
#faults: false
# as faults, and hold every write back until its sync: kill -9 is a power cut
#faults_hold_writes: false
