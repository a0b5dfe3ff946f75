# Settings for the first of three nodes on separate machines. Start it with `concord-node --config node.yaml`.
# Settings that are commented out show their defaults.
# Each setting is also a flag (--election-ms) and an environment variable (CONCORD_NODE_ELECTION_MS).
# Flags override environment variables, which override this file.

# Version of this file's format.
version: 1

# --- Node ---
# Unique name of this node, for example n1.
id: n1
# Address to listen on for clients and other nodes.
listen: 10.0.0.11:7101
# Address at which clients and other nodes reach this node, if it differs from the listen address.
#advertise:
# Address at which to serve /metrics, /healthz and /readyz over plain HTTP, without authentication; off if unset.
#http:
# Directory for the node's data, on a local disk.
data: /var/lib/concord
# Failure domain of the node, such as a rack or an availability zone; replicas are spread over zones.
#zone:

# --- Cluster membership ---
# Name of the cluster; nodes with a different cluster name are rejected.
#cluster: concord
# All initial members of the cluster, as n1=host:port,n2=...; if this node is not listed, it joins the cluster through them.
peers: { n1: "10.0.0.11:7101", n2: "10.0.0.12:7101", n3: "10.0.0.13:7101" }
# Addresses of one or more members of an existing cluster to join; use instead of the peers setting.
#join:
# Let an empty data directory start a new cluster; set it to false once the cluster exists.
#bootstrap: true
# If the node has lost its data and was removed from the cluster, join again under a new ID: n1 becomes n1-r2, then n1-r3.
#rejoin: false

# --- Security and connections ---
# File with the cluster's TLS certificate, followed by any intermediate certificates (PEM).
cert: /etc/concord/cert.pem
# File with the private key of the TLS certificate (PEM).
key: /etc/concord/key.pem
# File with the CA certificates that are trusted to sign the certificates of other nodes (PEM).
ca: /etc/concord/ca.pem
# DNS name that node certificates must be valid for; if unset, the name that the node has stored, at first that of its cluster or the first in its certificate.
#tls_name:
# Listen on a non-loopback address without a certificate: traffic is unencrypted, and every client has full access.
#insecure: false
# Maximum number of concurrent connections, without the reserves; the default shrinks to fit the memory, and any value to fit the open file limit. Range: 80 to 65536.
#connections: 32768

# --- New clusters ---
# Number of shards that queues and keys are divided into; only a restore with `from` can raise it, to a multiple, and by default keeps it; more shards use more nodes, but each shard holds less; with over 4 initial members, the default is the next power of two, up to 32. Range: 1 to 64.
#shards: 4
# Initial replication factor: 3 tolerates one node failure, 5 tolerates two; change it later with `concord replicas`. Range: 1 to 9.
#replicas: 3
# Backup file to restore as a new single-node cluster; later starts accept only the same path, with that backup or one of the new cluster.
#from:

# --- Timing ---
# How long a node can be unreachable before its replicas move to other nodes; must be longer than a restart. Range: 1s to 1d.
#replace_ms: 5m
# Election timeout: how long followers wait for the leader before they elect a new one; must be longer than any pause of a busy machine. Range: 50ms to 1m.
#election_ms: 1s
# Interval between Raft heartbeats; at most a third of election_ms. Range: 5ms to 10s.
#heartbeat_ms: 100ms
# Move work off a node whose round trips are much slower than those of the others; to turn this off, set it to false on all nodes.
#avoid_slow_nodes: true
# Interval at which the replicas of each Raft group compare their state; 0: only when you run `concord compare`. Range: 0 to 7d.
#compare_ms: 15m

# --- Memory and disk ---
# Size of each write-ahead log segment; smaller segments free disk space sooner, larger ones have less overhead. Range: 64KiB to 1GiB.
#segment_bytes: 16MiB
# Memory for messages and for changed state that is not yet checkpointed to disk; the default shrinks to fit the memory limit of a container or cgroup. Range: 1MiB to 64GiB.
#memory_budget: 256MiB
# Disk space for the write-ahead log, at least four segments; half is retained so that members can catch up after a short outage. Range: 1MiB to 1TiB.
#log_budget: 512MiB
# Maximum time that a cache write stays only in the memory of two nodes before it is flushed to the Raft log. Range: 10ms to 1m.
#cache_flush_ms: 1s
# Maximum number of keys in this node's cache. Range: 1 to 10000000.
#cache_lines: 50000
# Maximum total size of the keys and values in this node's cache; the default shrinks to fit the memory limit of a container or cgroup. Range: 1MiB to 64GiB.
#cache_bytes: 64MiB
# Maximum total size of the evictable keys on this node, above which the least recently used are deleted if a majority of a shard's replicas is over budget; lowered to half of the disk space that other data leaves. Range: 1MiB to 1TiB.
#evictable_bytes: 1GiB

# --- Monitoring ---
# Lowest level that is logged: info, warn or error; audit records are logged at every level.
#log_level: info
# Log file, or stdout; if unset, stdout under systemd and in a container, otherwise node.log in the data directory.
#log_file:
# Size at which the log file is rotated: it is renamed to NAME.old, replacing any earlier NAME.old. Range: 1MiB to 1TiB.
#log_file_bytes: 64MiB
# Maximum number of queues for which this node reports per-queue metrics, labelled with the queue name. Range: 0 to 500.
#queue_metrics: 100
# Show queue names on /metrics, which has no authentication; if unset, they are shown only if the node has no certificate and its client port is at least as exposed as its HTTP port.
#public_queue_metrics: false

# --- Testing ---
# Enable fault injection: any user with the operate permission can then break this node.
#faults: false
# Enable fault injection and buffer every disk write until its sync, so that kill -9 simulates a power failure.
#faults_hold_writes: false
