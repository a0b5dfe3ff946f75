/**
 * Collects the evidence for a lost quorum. While a Raft group has no reachable leader, it asks each connected node for
 * the group's voters and for the node's contacts, so that a call can name the cause at the moment when it fails.
 */
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../platform/timer-heap.js';
import { decodeQuorumReport, findQuorumLoss, type QuorumLoss, type QuorumReport } from '../../schema/quorum.js';
import { allGroupNames } from '../../schema/routing.js';
import type { Link, NodeResponse, PushMessage } from './link.js';
import type { LinkPool, LinksWatcher } from './links.js';

/** The interval between rounds grows from the minimum, to which every change of a link or leader resets it. */
const ROUND_INTERVAL_MS_MIN = 250;
const ROUND_INTERVAL_MS_MAX = 5000;
const ROUND_INTERVAL_GROWTH = 1.3;

export class QuorumMonitor implements LinksWatcher {
  readonly #links: LinkPool;
  readonly #timers: TimerHeap;
  readonly #timer = new CallbackTimer(() => this.#runRound());
  readonly #reportByNode = new Map<string, QuorumReport>();
  readonly #awaitedLinks = new Set<Link>();
  #interval_ms = ROUND_INTERVAL_MS_MIN;
  /** When the last round was sent, or else when a leader was first missed. Undefined while no leader is missing. */
  #lastRound_ms: number | undefined;

  constructor(links: LinkPool, timers: TimerHeap) {
    this.#links = links;
    this.#timers = timers;
    links.watch(this);
  }

  findLoss(group: string): QuorumLoss | undefined {
    const [links, reportByNode] = [this.#links, this.#reportByNode];
    if (reportByNode.size === 0 || links.hasClaimant(group)) return undefined;
    const reports = [...reportByNode.values()];
    const viewsOf = ({ views }: QuorumReport) => views.filter((view) => view.group === group);
    const followsHiddenLeader = (report: QuorumReport) =>
      viewsOf(report).some(({ leader }) => report.contacts.includes(leader) && !links.connectedLink(leader));
    if (reports.some(followsHiddenLeader)) return undefined;
    return findQuorumLoss(reports.flatMap(viewsOf), {
      reportByNode,
      isReachable: (id) =>
        links.connectedLink(id) !== undefined || reports.some(({ contacts }) => contacts.includes(id)),
      isDown: (id) => links.isAddressVacated(id),
    });
  }

  /** Reports from before a node's return would make it seem cut off. */
  onLinkUp(): void {
    this.#reportByNode.clear();
  }

  onLinkDown({ node }: Link, wasUp: boolean): void {
    if (wasUp) this.#reportByNode.delete(node);
    if (wasUp || this.#timer.slot === UNSET_SLOT) this.#scheduleSoon();
  }

  onMemberRemoved(node: string): void {
    this.#reportByNode.delete(node);
  }

  onPush(_link: Link, { kind }: PushMessage): void {
    if (kind === 'leaders') this.#scheduleSoon();
  }

  #scheduleSoon(): void {
    this.#interval_ms = ROUND_INTERVAL_MS_MIN;
    if (this.#timer.slot === UNSET_SLOT || this.#timer.at_ms > this.#timers.now() + this.#interval_ms)
      this.#timers.set(this.#timer, this.#interval_ms);
  }

  #runRound(): void {
    const links = this.#links;
    // Without a sign of trouble, the client is merely still connecting to the leader.
    const isSuspect = (group: string) =>
      links.all.some((link) => link.lastFailure !== undefined || links.leaderReportedBy(link, group) === '');
    const groups = allGroupNames(links.shards).filter((group) => !links.hasClaimant(group) && isSuspect(group));
    if (groups.length === 0) {
      this.#reportByNode.clear();
      this.#lastRound_ms = undefined;
      return;
    }
    const now_ms = this.#timers.now();
    this.#lastRound_ms ??= now_ms;
    // Frequent rounds of a large fleet would delay the election that ends them.
    if (now_ms - this.#lastRound_ms < ROUND_INTERVAL_MS_MAX && groups.every((group) => this.#canElect(group))) {
      this.#timers.set(this.#timer, ROUND_INTERVAL_MS_MIN);
      return;
    }
    this.#lastRound_ms = now_ms;
    for (const link of links.all) if (link.isUp && !this.#awaitedLinks.has(link)) this.#request(link, groups);
    this.#timers.set(this.#timer, this.#interval_ms);
    this.#interval_ms = Math.min(this.#interval_ms * ROUND_INTERVAL_GROWTH, ROUND_INTERVAL_MS_MAX);
  }

  /** True if the group probably has a quorum: at most one member is missing, and two others have a replica. */
  #canElect(group: string): boolean {
    const links = this.#links;
    const replicas = links.all.filter((link) => links.leaderReportedBy(link, group) !== undefined);
    return links.missingCount <= 1 && replicas.length >= 2 && this.findLoss(group) === undefined;
  }

  #request(link: Link, groups: readonly string[]): void {
    const onResponse = (response: NodeResponse) => {
      this.#awaitedLinks.delete(link);
      this.#reportByNode.delete(link.node);
      try {
        if (response.kind === 'answer') this.#reportByNode.set(link.node, decodeQuorumReport(response.value));
      } catch {
        // A malformed report is no evidence, and no caller is waiting for it.
      }
    };
    this.#awaitedLinks.add(link);
    const correlation = link.register({ onResponse, onLost: () => this.#awaitedLinks.delete(link) });
    link.send({ kind: 'admin', correlation, deadline_ms: ROUND_INTERVAL_MS_MAX, word: 'quorum', argument: { groups } });
  }
}
