/**
 * The addresses at which one member may be listening. Any source can be outdated, and after a move the members may have
 * no quorum to agree on new addresses. So the node tries all of them: the handshake shows who is really there.
 */
export class PeerAddresses {
  /** From the `peers` setting. */
  readonly #configured: string;
  /** From the cluster map. */
  #recorded: string;
  /** From the member's last hello or welcome, or from a later change of the map. */
  #announced = '';
  /** From another node. */
  #hinted = '';
  /** Where this node last dialled the member successfully. */
  #lastReached = '';
  #attempts = 0;

  /** An unknown address is ''. */
  constructor(configured: string, recorded: string) {
    this.#configured = configured;
    this.#recorded = recorded;
  }

  /** The address to give to clients. */
  get advertised(): string {
    return this.#announced || this.#configured || this.#recorded;
  }

  /** All distinct addresses, the most promising first. */
  get all(): string[] {
    const all = [this.#lastReached, this.#configured, this.#recorded, this.#announced, this.#hinted];
    return [...new Set(all)].filter((address) => address !== '');
  }

  /** True if `next` starts a new round through the addresses. */
  get isRoundOver(): boolean {
    return this.#attempts === 0;
  }

  /** The address for the next attempt. Every second one goes to the most promising address. `seeds` are tried last. */
  next(seeds: readonly string[]): string {
    const [first = '', ...others] = [...this.all, ...seeds];
    const round = others.length === 0 ? [first] : others.flatMap((other) => [first, other]);
    const address = round[this.#attempts] ?? first;
    this.#attempts = this.#attempts + 1 < round.length ? this.#attempts + 1 : 0;
    return address;
  }

  /** The member's own word outranks the map while it is connected. */
  setRecorded(address: string, isConnected: boolean): void {
    if (address === this.#recorded) return;
    const isFirst = this.#recorded === '';
    this.#recorded = address;
    if (isFirst || isConnected) return;
    this.#announced = address;
    this.#lastReached = '';
  }

  /** A link is up. `dialled` is '' if the member opened it. */
  onConnected(announced: string, dialled: string): void {
    const hasMoved = announced !== '' && announced !== (this.#announced || this.#recorded || announced);
    if (dialled !== '') this.#lastReached = dialled;
    else if (hasMoved) this.#lastReached = announced;
    this.#announced = announced || this.#announced;
    this.#hinted = '';
    this.#attempts = 0;
  }

  /** Returns false if the address was known already. */
  addHint(address: string): boolean {
    if (this.all.includes(address)) return false;
    this.#hinted = address;
    return true;
  }
}
