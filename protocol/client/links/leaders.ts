/** Tracks the leader of each Raft group from the nodes' reports. The report with the highest term wins. */

interface KnownLeader {
  term: number;
  /** The leader's node id, or '' after that node has reported that it stepped down. */
  node: string;
  /** True if the leader is known only from a redirect, which has no term and was seen by only one call. */
  isHint: boolean;
  /** Counts leader changes. Commands that were sent in an earlier epoch may have been dropped. */
  epoch: number;
}

export class LeaderTable {
  readonly #leaderByGroup = new Map<string, KnownLeader>();

  leaderOf(group: string): string {
    return this.#leaderByGroup.get(group)?.node ?? '';
  }

  /** Returns a counter that changes when another node becomes leader, or the same node is elected in a later term. */
  epoch(group: string): number {
    return this.#leaderByGroup.get(group)?.epoch ?? 0;
  }

  /**
   * Records that `node` leads `group` in `term`. Returns true if waiting calls should retry. Confirming a leader that
   * is known from a redirect starts no new epoch. A report of no leader ('') is trusted only from the leader itself,
   * because another node may just have lost contact with it. The leader's report counts in any term, because
   * another node's report of its re-election can overtake it.
   */
  recordLeader(group: string, term: number, node: string, reporter: string): boolean {
    const known = this.#leaderByGroup.get(group);
    if (node === '') {
      if (known === undefined || known.node !== reporter) return false;
      known.node = '';
      known.isHint = false;
      return true;
    }
    if (known === undefined) {
      this.#leaderByGroup.set(group, { term, node, isHint: false, epoch: 1 });
      return true;
    }
    // If no leader is known, accept a leader of an older term too: at worst, that node rejects the request.
    if (known.node !== '' && (term < known.term || (term === known.term && !known.isHint))) return false;
    const confirmsHint = known.isHint && known.node === node;
    const isNew = !confirmsHint && (known.node !== node || term > known.term);
    known.term = term;
    known.node = node;
    known.isHint = false;
    if (isNew) known.epoch++;
    return isNew || confirmsHint;
  }

  /** Records a redirect from `sender` to the leader `hint` ('' for none). Ignored if another leader is known. */
  recordRedirect(group: string, sender: string, hint: string): void {
    const known = this.#leaderByGroup.get(group);
    const node = hint === sender ? '' : hint;
    if (known === undefined) {
      if (node !== '') this.#leaderByGroup.set(group, { term: 0, node, isHint: true, epoch: 1 });
      return;
    }
    if (known.node === node || (known.node !== sender && known.node !== '')) return;
    known.node = node;
    known.isHint = node !== '';
    if (node !== '') known.epoch++;
  }
}
