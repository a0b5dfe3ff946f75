/** A member of the cluster as this client knows it. */
export interface Member {
  readonly id: string;
  readonly address: string;
  /** True if this client has a connection to the member. */
  readonly connected: boolean;
}
