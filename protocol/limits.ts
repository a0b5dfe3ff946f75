/** The protocol's limits. Everything that a remote side can make grow has a limit here, with its unit in the name. */
export const LIMITS = {
  /** The maximum size of a frame's body. Larger frames are rejected before they are buffered. */
  frame_bytes_max: 1 << 20,
  /** The maximum size of a frame's body before the connection's hello message has been accepted. */
  hello_bytes_max: 4096,
  /** The maximum size of a command's envelope. It leaves space in a frame for the Raft append message around it. */
  envelope_bytes_max: 1_016_000,
  /** The maximum size of a command's body, which leaves space for the other fields of its envelope. */
  body_bytes_max: 1_000_000,
  depth_max: 32,
  /** The maximum number of items in a protocol message, counting both containers and their elements. */
  items_max: 65_536,
  id_length_max: 32,
  name_length_max: 255,
  group_length_max: 16,
  /** The maximum length of a fence: a lock name, a colon and a fencing token of 16 digits. */
  fence_length_max: 272,
  address_length_max: 255,
  incarnation_length_max: 64,
  message_length_max: 1024,
  members_max: 64,
  /** The maximum number of node IDs that a cluster can ever use. A removed node's ID stays bound to its data. */
  member_names_max: 5000,
  shards_max: 64,
  groups_max: 1024,
  /** The maximum number of entry batches in one append message to a follower. */
  runs_per_append_max: 1024,
  /** The maximum size of a checkpoint's metadata. */
  head_bytes_max: 16_384,
  /** A connection that has not sent a hello within this time is closed. */
  hello_ms_max: 5000,
  /** A connection attempt fails if its DNS lookup takes longer. The next attempt joins the same lookup. */
  lookup_ms_max: 20_000,
  /** A connection that this side has closed and the other side keeps open is destroyed after this time. */
  linger_ms_max: 1000,
  /** The range of session TTLs. A session expires if its client is not in contact for the TTL. */
  ttl_ms_min: 1000,
  ttl_ms_max: 3_600_000,
  /** A connection with more unsent bytes than this is closed with TOO_SLOW. */
  outgoing_bytes_max: 64 << 20,
  /** A node stops reading requests from a connection that has more unsent bytes than this. */
  outgoing_bytes_pause: 4 << 20,
  /** A node stops reading from a client connection that has this many requests in flight. */
  requests_max: 4096,
  /**
   * The maximum bytes of in-flight requests per connection, per user and per node. A memory limit lowers all three.
   * Requests of up to `light_bytes_max` count only towards `requests_max`.
   */
  request_bytes_max: 16 << 20,
  user_request_bytes_max: 64 << 20,
  node_request_bytes_max: 256 << 20,
  light_bytes_max: 4096,
  /** The bytes of requests that each of up to `connections_max` connections can always have in flight. */
  share_bytes_min: 32 << 10,
  /** The maximum number of subscriptions per connection, per user on one node, and per node. Error: `WAIT_LIMIT`. */
  subscriptions_max: 8192,
  user_subscriptions_max: 65_536,
  node_subscriptions_max: 131_072,
  /** A node stops serving the subscriptions of a connection while this many bytes of their results are unsent. */
  subscription_bytes_pause: 256 << 10,
  /** The maximum number of unauthenticated connections from one address. */
  address_silent_max: 32,
  /** The idle timeout of an authenticated client's connection. */
  silence_ms_max: 600_000,
  /** The maximum number of cache lines in one `recalls` message. Any others follow in the next message. */
  recalls_max: 500,
  /** The maximum number of responses, per session and Raft group, whose receipt the client has not confirmed. */
  window_max: 1024,
  /** The lowest default of the setting `connections`, which limits a node's connections, including those to peers. */
  connections_max: 1024,
} as const;
