/** The limits that the gateway adds to those of the cluster. The manual lists them. */
export const GATEWAY_LIMITS = {
  connections_max: 4096,
  /** Requests in flight on one route, without those that wait. */
  requests_max: 1024,
  /** Waits and watches. It is below `connections_max`, so that they cannot lock out renewals. */
  waits_max: 3072,
  /** Waits on one queue, lock, key or prefix. */
  name_waits_max: 1024,
  /** Beyond this number of waits, only a name with fewer than `name_waits_min` gets another. */
  shared_waits_max: 2048,
  name_waits_min: 16,
  /** The slots for uploads, and separately for downloads, of files that are not small. Each can buffer about 10 MB. */
  transfers_max: 64,
  /** A shorter transfer needs only its fraction of a slot. */
  slot_bytes: 2 << 20,
  /** A transfer of this size needs no slot. */
  small_file_bytes_max: 512 << 10,
  /** The lengths of the small uploads in flight, and separately of the small downloads. */
  small_transfer_bytes_max: 64 << 20,
  /** Leaves room for the escapes and base64 of a value of 1 MB. */
  body_bytes_max: 4 << 20,
  /** Of a request with jobs or a result. Escaping all non-ASCII characters can triple a value of 16 MiB. */
  job_body_bytes_max: 50 << 20,
  /** Requests that download chunked bodies. Further ones wait. */
  job_downloads_max: 4,
  /** The bodies of all requests in flight, except those of files. */
  buffered_bytes_max: 128 << 20,
  /** The responses and watch events that callers have not read yet, except files. */
  unsent_bytes_max: 128 << 20,
  /** A body or response of this size is exempt from the limits on all of them, so renewals and acks always fit. */
  light_bytes_max: 16 << 10,
  /** At `unsent_bytes_max`, the gateway closes connections that have left a response or event unread for this time. */
  stall_ms_max: 5000,
  /** The keys whose versions all watches remember. */
  watched_key_bytes_max: 128 << 20,
  /** Refused bodies that are being discarded for `body_ms_max`. Any others get one second. */
  discards_max: 256,
  body_ms_max: 30_000,
  /** Exceeds the 60 s after which common load balancers close an idle connection themselves. */
  idle_ms_max: 75_000,
  wait_ms_max: 300_000,
  /** Secrets in use. Each has up to two of every node's 1,024 connections. */
  clients_max: 128,
  /** Secrets that are being verified. A node accepts 32 unauthenticated connections from one address. */
  logins_max: 16,
  shutdown_ms_max: 10_000,
} as const;
