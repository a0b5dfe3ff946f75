/** The limits that the gateway adds to those of the cluster. The manual lists them. */
export const GATEWAY_LIMITS = {
  connections_max: 4096,
  /** Requests in flight on one route. It is below `connections_max`, so that waits cannot lock out renewals. */
  requests_max: 1024,
  /** Uploads, and separately downloads. Each can buffer about 10 MB. */
  transfers_max: 64,
  /** Leaves room for the escapes and base64 of a value of 1 MB. */
  body_bytes_max: 4 << 20,
  /** The bodies of all requests that are still arriving, except those of files. */
  buffered_bytes_max: 128 << 20,
  body_ms_max: 30_000,
  /** Exceeds the 60 s after which common load balancers close an idle connection themselves. */
  idle_ms_max: 75_000,
  wait_ms_max: 300_000,
  lease_ms_min: 100,
  /** Leases of one secret. */
  leases_max: 10_000,
  /** Secrets in use. Each has up to three of every node's 1,024 connections. */
  clients_max: 128,
  /** Secrets that are being verified. A node accepts 32 unauthenticated connections from one address. */
  logins_max: 16,
  shutdown_ms_max: 10_000,
} as const;
