# Settings shared by all nodes in containers. Set the rest with CONCORD_NODE_ID and CONCORD_NODE_PEERS.
version: 1
# IPv4 and IPv6, or IPv4 alone on a host without IPv6.
listen: "[::]:7101"
http: "[::]:7180"
data: /data
log_file: stdout
# A container cannot change its id. After its volume is lost and the node is removed, it joins as ID-r2.
rejoin: true
cert: /certs/cert.pem
key: /certs/key.pem
ca: /certs/ca.pem
