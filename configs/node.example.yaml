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
# silence after which the others take over the part of a node: longer than a restart, 1000 to 86400000
#replace_ms: 300000
# silence after which a new leader is elected: longer than any pause of a busy machine, 50 to 60000
#election_ms: 1000
# interval of heartbeats, a third of election_ms at most, 5 to 10000
#heartbeat_ms: 100
# interval at which the replicas of each Raft group compare their state; 0: only on demand, 0 to 604800000
#compare_ms: 900000

# --- memory and disk ---
# length of a log segment: small ones are given back sooner, large ones cost less, 65536 to 1073741824
#segment_bytes: 16777216
# bytes of messages and of unwritten state in memory; a node takes some 100 MB beside it, 1048576 to 68719476736
#memory_budget: 268435456
# bytes of log on disk, four segments at least; half is kept for members that were away for a short while, 1048576 to 1099511627776
#log_budget: 536870912
# how long the log may be behind what two caches have in memory, 10 to 60000
#cache_flush_ms: 1000
# keys that its cache holds, 1 to 10000000
#cache_lines: 50000
# bytes of these keys and their values, 1048576 to 68719476736
#cache_bytes: 67108864

# --- tests ---
# take faults on order: whoever may operate it may break this node
#faults: false
# as faults, and hold every write back until its sync: kill -9 is a power cut
#faults_hold_writes: false
