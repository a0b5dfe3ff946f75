/** A cluster member, as this client knows it. */
export interface Member {
  readonly id: string;
  /** The node's address, as `host:port`. */
  readonly address: string;
  readonly connected: boolean;
}
