/** A cluster member, as this client knows it. */
export interface Member {
  /** The node id, such as `n1`. */
  readonly id: string;
  /** The node's address, as `host:port`. */
  readonly address: string;
  /** True if this client has a connection to the member. */
  readonly connected: boolean;
}
