/**
 * The sources of a member's direct address. `reported`: the member itself. `observed`: the other end of the last link.
 * `indirect`: another member, or this node's data directory.
 */
type DirectSource = 'reported' | 'observed' | 'indirect';

/**
 * The candidate addresses of one member. Any source can be stale, and after a move the members may lack the quorum to
 * agree on new addresses. The node therefore tries all of them, and the handshake identifies the listener.
 *
 * A direct address is an IP address and port of a member that advertises a host name, which DNS caches can resolve to
 * a former address. It is only one more candidate, because NAT or a sidecar proxy can make it wrong.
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
  readonly #direct = new Map<DirectSource, string>();
  /** The address at which this node has proxied a client to the member since the link last changed, or ''. */
  proxied = '';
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
    return distinct([...this.#named, ...this.#direct.values()]);
  }

  /** The member's own addresses. An observed one can be that of a proxy, through which strangers connect too. */
  get own(): string[] {
    return distinct([...this.#named, this.#direct.get('reported')]);
  }

  get #named(): string[] {
    return [this.#lastReached, this.#fromSettings, this.#fromClusterMap, this.#announced, this.#hinted];
  }

  /** The most likely direct address, or ''. */
  get direct(): string {
    return this.#direct.get('reported') ?? this.#direct.get('observed') ?? '';
  }

  /** The addresses at which to proxy a client to the member, the most likely first. */
  get forProxy(): string[] {
    if (this.proxied !== '') return [this.proxied];
    return distinct([this.#direct.get('reported'), this.advertised, ...this.#direct.values()]);
  }

  /** Returns false if the address was already a candidate. */
  setDirect(source: DirectSource, address: string): boolean {
    const isNew = !this.all.includes(address);
    this.#direct.set(source, address);
    return isNew;
  }

  /** Drops a direct address at which the member does not listen, because the address may be given to a stranger. */
  dropDirect(address: string): void {
    for (const [source, direct] of this.#direct) if (direct === address) this.#direct.delete(source);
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

  /**
   * Records the addresses of a new link. If the member opened the connection, `dialled` is '', and `observed` can be
   * its direct address.
   */
  onConnected(announced: string, dialled: string, observed: string): void {
    // A direct address never comes first, so that a dead member's failure is reported for its name.
    const isDirect = [...this.#direct.values()].includes(dialled);
    this.#direct.clear();
    this.proxied = '';
    if (isDirect || observed !== '') this.#direct.set('observed', observed || dialled);
    const hasMoved = announced !== '' && announced !== (this.#announced || this.#fromClusterMap || announced);
    if (dialled !== '' && !isDirect) this.#lastReached = dialled;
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

function distinct(addresses: readonly (string | undefined)[]): string[] {
  return [...new Set(addresses)].filter((address): address is string => Boolean(address));
}
