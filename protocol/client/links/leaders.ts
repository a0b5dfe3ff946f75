/** Which node leads which group, as far as this client was told. The highest term wins. That a node leads no more is believed from that node alone. */

interface KnownLeader {
  /** The highest term in which a leader was named. */
  term: number;
  /** '' once the leader of that term has said that it leads no more. */
  node: string;
  /** A refusal has named this leader. It told no term, and only the refused call has heard of it. */
  isHint: boolean;
  /** Counts changes of the leader: commands that were sent in an earlier epoch may have been dropped. */
  epoch: number;
}

/** The leaders of all groups, at most LIMITS.groups_max. */
export class LeaderTable {
  readonly #groups = new Map<string, KnownLeader>();

  /** The node that leads `group`, or ''. */
  leaderOf(group: string): string {
    return this.#groups.get(group)?.node ?? '';
  }

  /** Changes whenever another leader takes over, or the same one in a later term. */
  epoch(group: string): number {
    return this.#groups.get(group)?.epoch ?? 0;
  }

  /**
   * `from` says that `node` leads `group` in `term`; '' stands for no node. Returns true when calls that wait should look again. A leader that a hint
   * has named before begins no new epoch.
   * Only a leader itself is believed that it leads no more: other nodes have just lost contact to it.
   */
  recordLeader(group: string, term: number, node: string, reporter: string): boolean {
    const known = this.#groups.get(group);
    if (node === '') {
      if (known === undefined || known.node !== reporter || term < known.term) return false;
      known.node = '';
      known.isHint = false;
      return true;
    }
    if (known === undefined) {
      this.#groups.set(group, { term, node, isHint: false, epoch: 1 });
      return true;
    }
    // While no leader is known, an older name is better than none: it is refused at worst.
    if (known.node !== '' && (term < known.term || (term === known.term && !known.isHint))) return false;
    const confirmsHint = known.isHint && known.node === node;
    const isNew = !confirmsHint && (known.node !== node || term > known.term);
    known.term = term;
    known.node = node;
    known.isHint = false;
    if (isNew) known.epoch++;
    return isNew || confirmsHint;
  }

  /**
   * `refuser` answered that it does not lead `group`, and that `hint` does ('' if it knows no leader). The refuser is believed about itself only: a
   * leader that has become known since stays.
   */
  recordRedirect(group: string, sender: string, hint: string): void {
    const known = this.#groups.get(group);
    const node = hint === sender ? '' : hint;
    if (known === undefined) {
      if (node !== '') this.#groups.set(group, { term: 0, node, isHint: true, epoch: 1 });
      return;
    }
    if (known.node === node || (known.node !== sender && known.node !== '')) return;
    known.node = node;
    known.isHint = node !== '';
    if (node !== '') known.epoch++;
  }
}
