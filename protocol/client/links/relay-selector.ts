/** Chooses the node through which a link reaches its member if the direct path fails. */

/** Each link has its own selector. The chosen address is '' if no node can relay. */
export class RelaySelector {
  readonly #listCandidates: () => readonly string[];
  /** The address of the last relay that the link has left, which is tried after all others. */
  #abandoned = '';
  #attempts = 0;
  /** A hedge can be dropped early, so it must not use up a relay's turn for a full attempt. */
  #hedges = 0;

  /** `listCandidates` returns the addresses of the possible relays, best first. */
  constructor(listCandidates: () => readonly string[]) {
    this.#listCandidates = listCandidates;
  }

  get preferred(): string {
    return this.#addressAt(0);
  }

  nextForAttempt(): string {
    const address = this.#addressAt(this.#attempts);
    if (address !== '') this.#attempts++;
    return address;
  }

  nextForHedge(): string {
    return this.#addressAt(this.#attempts + this.#hedges++);
  }

  onDialStarted(): void {
    this.#hedges = 0;
  }

  onConnected(): void {
    this.#attempts = 0;
  }

  abandon(address: string): void {
    this.#abandoned = address;
  }

  #addressAt(turn: number): string {
    const relays = [...this.#listCandidates()];
    relays.sort((a, b) => Number(a === this.#abandoned) - Number(b === this.#abandoned));
    return relays[turn % relays.length] ?? '';
  }
}
