# An example configuration for one Gramme node. Copy it, edit it, and run:
#
#   gramme start --config gramme.yaml
#
# Each active line shows a default, so you can delete the lines that you do not change. A line that
# starts with "# key:" is an example for a setting that is off by default. Flags and environment
# variables override this file. Run "gramme config explain" to list all settings.

# The name of this node, unique in its cluster.
id: n0
# The address for other nodes, the CLI and the TypeScript client. Any address other than loopback
# needs TLS, or allowInsecure on a trusted network.
listen: 127.0.0.1:7400
# A relative path starts at the working directory. Use an absolute path in production.
dataDir: .gramme/node-n0
# The memory budget. By default, it is half of the memory of the machine or container.
# maxMemory: 2 GiB

# The initial members, with the same list on every node. Without it, the node is its own cluster.
# peers: [n0=db0:7400, n1=db1:7400, n2=db2:7400]
# The number of copies of each key. By default, it is 3, or the number of nodes if that is lower.
# replicas: 3
# With regions, write each member like n0=db0:7400@eu/. Each region then has that many copies,
# unless you set regionReplicas to a list like [us=2].
# You cannot change these two after the first start.
clusterId: gramme
partitions: 256

# A file with at least 32 random characters, the same on every node.
# secretFile: /etc/gramme/secret
# The access tokens that clients need. Create them with "gramme tokens create".
# tokens: /etc/gramme/tokens

# Create the certificates with "gramme certs".
tls:
  # ca: /etc/gramme/ca.crt
  # cert: /etc/gramme/node-n0.crt
  # key: /etc/gramme/node-n0.key

# Each gateway is off until it has an address. HTTP also serves /readyz and /metrics.
http:
  # listen: 127.0.0.1:7480
grpc:
  # listen: 127.0.0.1:7490
redis:
  # listen: 127.0.0.1:6379

request:
  # The replicas that a read and a write need: one, quorum, all or a number.
  r: quorum
  w: quorum
  # A read updates the stale replicas that it finds.
  readRepair: true
  # Durations take the units ms, s, min, h and d.
  timeoutMs: 1 s
  # Sizes take the units B, KiB, MiB, GiB and TiB.
  valueBytesMax: 16 MiB

storage:
  # The engines are log, rocksdb and lmdb.
  engine: log
  # Only "always" syncs each write to disk before it is acknowledged.
  sync: always

# A hint is a write that a node stores for an unavailable replica.
hints:
  enabled: true
  bytesMax: 1 GiB
  # No new hints are stored for a replica that has been down for this long.
  windowMs: 3 h
  # By default, a hint is kept until it is delivered.
  # expiryMs: 7 d

# Anti-entropy compares replicas in the background, and repairs differences.
antiEntropy:
  intervalMs: 10 min

# The cluster replaces a node that stays silent.
replacement:
  afterMs: 15 min

# Gossip spreads the state of the members.
gossip:
  intervalMs: 200 ms

log:
  # The levels are error, warn, info and debug.
  level: info
