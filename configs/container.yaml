# Settings shared by all nodes in containers. Set the rest with CONCORD_NODE_ID and CONCORD_NODE_PEERS.
version: 1
listen: 0.0.0.0:7101
http: 0.0.0.0:7180
data: /data
log_file: stdout
# A container cannot change its id. After its volume is lost and the node is removed, it joins as ID-r2.
rejoin: true
cert: /certs/cert.pem
key: /certs/key.pem
ca: /certs/ca.pem
