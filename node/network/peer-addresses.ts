/**
 * The candidate addresses of one member. Any source can be stale, and after a move the members may lack the quorum to
 * agree on new addresses. The node therefore tries all of them, and the handshake identifies the listener.
 */
export class PeerAddresses {
  readonly #fromSettings: string;
  #fromClusterMap: string;
  /** The address from the member's last `hello` or `welcome`, or from a later change of the cluster map. */
  #announced = '';
  /** The address at which another node reported finding the member. */
  #hinted = '';
  /** The address at which this node last dialled the member successfully. */
  #lastReached = '';
  #attempts = 0;

  /** Pass '' for an unknown address. */
  constructor(configured: string, recorded: string) {
    this.#fromSettings = configured;
    this.#fromClusterMap = recorded;
  }

  /** The member's address as it is given to clients. */
  get advertised(): string {
    return this.#announced || this.#fromSettings || this.#fromClusterMap;
  }

  /** All distinct candidate addresses, the most likely first. */
  get all(): string[] {
    const all = [this.#lastReached, this.#fromSettings, this.#fromClusterMap, this.#announced, this.#hinted];
    return [...new Set(all)].filter((address) => address !== '');
  }

  /** True if the next dial attempt starts a new round through the candidate addresses. */
  get isDialRoundOver(): boolean {
    return this.#attempts === 0;
  }

  /** Returns the next address to dial. Every second attempt uses the most likely one, and `seeds` are tried last. */
  next(seeds: readonly string[]): string {
    const [first = '', ...others] = [...this.all, ...seeds];
    const round = others.length === 0 ? [first] : others.flatMap((other) => [first, other]);
    const address = round[this.#attempts] ?? first;
    this.#attempts = this.#attempts + 1 < round.length ? this.#attempts + 1 : 0;
    return address;
  }

  /** Sets the address from the cluster map. While the member is connected, its announced address takes precedence. */
  setRecorded(address: string, isConnected: boolean): void {
    if (address === this.#fromClusterMap) return;
    const isFirst = this.#fromClusterMap === '';
    this.#fromClusterMap = address;
    if (isFirst || isConnected) return;
    this.#announced = address;
    this.#lastReached = '';
  }

  /** Records the addresses of a new link. `dialled` is '' if the member opened the connection. */
  onConnected(announced: string, dialled: string): void {
    const hasMoved = announced !== '' && announced !== (this.#announced || this.#fromClusterMap || announced);
    if (dialled !== '') this.#lastReached = dialled;
    else if (hasMoved) this.#lastReached = announced;
    this.#announced = announced || this.#announced;
    this.#hinted = '';
    this.#attempts = 0;
  }

  /** Adds an address that another node has reported. Returns false if it was already known. */
  addHint(address: string): boolean {
    if (this.all.includes(address)) return false;
    this.#hinted = address;
    return true;
  }
}
