/** Records the messages of the Raft groups that a client keeps asking for. No decision of a node depends on it. */
import {
  type ElectionTimer,
  type HeartbeatCount,
  RAFT_MESSAGE_LIMITS,
  type RaftMessage,
  type RaftMessageRecord,
  type RaftMessageReport,
} from '../../../protocol/schema/raft-messages.js';
import { SNAPSHOT_STATE, type WireMessage } from '../../../protocol/wire/messages.js';
import { decodeEntryBatch } from '../../raft/entry-batch.js';
import type { RaftGroup } from '../../raft/group.js';

const RATE_WINDOW_MS = 1000;

export class MessageRecorder {
  /** A field, so that the paths of all messages need no call while no client asks. */
  isActive = false;
  readonly #recordings = new Map<RaftGroup, GroupRecording>();

  /** Starts or prolongs the recording of a group, and returns its records from the number `from` on. */
  read(raft: RaftGroup, from: number, now: number): RaftMessageReport {
    this.#dropLapsed(now);
    this.isActive = true;
    return this.#recordings.getOrInsertComputed(raft, () => new GroupRecording(raft, now)).read(from, now);
  }

  onSent(peer: string, message: WireMessage, isQueued: boolean, now: number): void {
    this.#dropLapsed(now);
    for (const recording of this.#recordings.values()) recording.onSent(peer, message, isQueued, now);
  }

  /** Call this before the node handles a message, and the returned function afterwards. */
  onReceiving(peer: string, message: WireMessage, now: number): () => void {
    this.#dropLapsed(now);
    const completions = [...this.#recordings.values()].map((recording) => recording.onReceiving(peer, message, now));
    return () => {
      for (const complete of completions) complete?.();
    };
  }

  #dropLapsed(now: number): void {
    for (const [raft, { lapsesAt }] of this.#recordings) if (now >= lapsesAt) this.#recordings.delete(raft);
    this.isActive = this.#recordings.size > 0;
  }
}

class GroupRecording {
  lapsesAt = 0;
  readonly #raft: RaftGroup;
  readonly #since: number;
  readonly #records: RaftMessageReport['records'][number][] = [];
  #droppedCount = 0;
  #heartbeat: HeartbeatCount | null = null;
  /** The term of the last heartbeat of each kind, direction and peer. */
  readonly #heartbeatTerms = new Map<string, number>();
  #appends = { since: Number.NEGATIVE_INFINITY, count: 0, isOmitting: false };

  constructor(raft: RaftGroup, now: number) {
    this.#raft = raft;
    this.#since = now;
  }

  read(from: number, now: number): RaftMessageReport {
    this.lapsesAt = now + RAFT_MESSAGE_LIMITS.lease_ms;
    const first = Math.max(from, this.#droppedCount);
    return {
      since: this.#since,
      first,
      records: this.#records.slice(first - this.#droppedCount),
      timer: this.#timerAt(now),
      election_ms: this.#raft.settings.election_ms,
      heartbeat_ms: this.#raft.settings.heartbeat_ms,
      heartbeat: this.#heartbeat,
    };
  }

  onSent(peer: string, wire: WireMessage, isQueued: boolean, now: number): void {
    const message = summarize(wire, this.#raft.id);
    if (message === null) return;
    const event = isQueued ? 'sent' : 'unsent';
    this.#add({ ...message, count: countEntries(wire), ...this.#timerAt(now), event, peer }, this.#nextNumber);
  }

  onReceiving(peer: string, wire: WireMessage, now: number): (() => void) | undefined {
    const raft = this.#raft;
    const message = summarize(wire, raft.id);
    if (message === null) return undefined;
    const before = raft.view();
    const findRefusal = watchRefusal(raft, peer, wire, message);
    // The node can send a response while it handles the message.
    const number = this.#nextNumber;
    return () => {
      const [timer, refusal] = [this.#timerAt(now), findRefusal()];
      const hasChanged = timer.role !== before.role || raft.term !== before.term || raft.leader !== before.leader;
      if (message.kind === 'heartbeat' && refusal === undefined) this.#countHeartbeat(peer, message.term, now);
      const outcome = {
        ...(refusal && { refusal }),
        ...(hasChanged && { formerRole: before.role }),
        ...(raft.commit > before.commit && { commit: raft.commit }),
      };
      // Only the entry batches of an accepted append are known to be well-formed.
      const count = refusal === undefined ? countEntries(wire) : 0;
      this.#add({ ...message, count, ...timer, ...outcome, event: 'received', peer }, number);
    };
  }

  get #nextNumber(): number {
    return this.#droppedCount + this.#records.length;
  }

  #timerAt(at: number): ElectionTimer {
    const raft = this.#raft;
    const { role } = raft.view();
    const canCampaign = role !== 'leader' && role !== 'learner' && !raft.isRepairing;
    return { at, role, ownTerm: raft.term, timeout_ms: canCampaign ? Math.max(0, raft.deadline() - at) : null };
  }

  #countHeartbeat(from: string, term: number, at: number): void {
    const earlierCount = this.#heartbeat?.term === term ? this.#heartbeat.count : 0;
    this.#heartbeat = { at, from, term, count: earlierCount + 1 };
  }

  #add(record: RaftMessageRecord, number: number): void {
    const { kind, event, peer, term, answer, refusal, formerRole, at } = record;
    if (kind === 'heartbeat' || kind === 'heartbeat reply') {
      const key = `${kind} ${event} ${peer} ${refusal}`;
      const isRepeat = this.#heartbeatTerms.get(key) === term;
      this.#heartbeatTerms.set(key, term);
      if (isRepeat && formerRole === undefined) return;
    }
    const isRoutine = answer !== 'no' && refusal === undefined && formerRole === undefined;
    if ((kind === 'append' || kind === 'append reply') && isRoutine && !this.#admitAppend(at)) return;
    this.#insert(record, number);
  }

  /** Under a steady load, the omission lasts until a whole window has been quiet, so that it is a single gap. */
  #admitAppend(at: number): boolean {
    const { appends_per_second_max } = RAFT_MESSAGE_LIMITS;
    const { since, count } = this.#appends;
    if (at - since >= RATE_WINDOW_MS) {
      const isOmitting = count > appends_per_second_max && at - since < 2 * RATE_WINDOW_MS;
      this.#appends = { since: at, count: 0, isOmitting };
    }
    if (++this.#appends.count > appends_per_second_max && !this.#appends.isOmitting) {
      this.#appends.isOmitting = true;
      this.#insert({ event: 'omitting', at }, this.#nextNumber);
    }
    return !this.#appends.isOmitting;
  }

  #insert(record: RaftMessageReport['records'][number], number: number): void {
    this.#records.splice(number - this.#droppedCount, 0, record);
    if (this.#records.length <= RAFT_MESSAGE_LIMITS.records_max) return;
    this.#records.shift();
    this.#droppedCount++;
  }
}

/** Returns null for a message of another group or protocol, for a read's messages, and for a snapshot's chunks. */
function summarize(message: WireMessage, group: string): RaftMessage | null {
  if ('group' in message && message.group !== group) return null;
  const create = (kind: RaftMessage['kind'], term: number, index = 0, answer: RaftMessage['answer'] = '') => ({
    kind,
    term,
    index,
    count: 0,
    answer,
  });
  switch (message.kind) {
    case 'vote_request':
      return create(message.pre ? 'pre-vote' : 'vote', message.term, message.lastIndex);
    case 'vote_reply':
      return create(message.pre ? 'pre-vote reply' : 'vote reply', message.term, 0, message.granted ? 'yes' : 'no');
    case 'append':
      return create('append', message.term, message.previousIndex);
    case 'append_reply':
      return create('append reply', message.term, message.match, message.rejected ? 'no' : 'yes');
    case 'timeout_now':
      return create('timeout-now', message.term);
    case 'heartbeat': {
      const [, term] = message.groups.find(([id]) => id === group) ?? [];
      return term === undefined ? null : create('heartbeat', term, message.round);
    }
    case 'heartbeat_reply': {
      // A reply names only the groups in which its sender does not follow.
      const [, term] = message.strays.find(([id]) => id === group) ?? [];
      return term === undefined ? null : create('heartbeat reply', term, message.round, 'no');
    }
    case 'snapshot_offer':
      return create('snapshot', message.term, message.index);
    case 'snapshot_ack':
      if (message.state === SNAPSHOT_STATE.coming) return message.again ? create('snapshot reply', 0, 0, 'yes') : null;
      return create('snapshot reply', 0, 0, message.state === SNAPSHOT_STATE.installed ? 'installed' : 'no');
    default:
      return null;
  }
}

function countEntries(message: WireMessage): number {
  return message.kind === 'append' ? message.runs.reduce((sum, run) => sum + decodeEntryBatch(run).count, 0) : 0;
}

/** Notes the replica's state before a message. The returned function tells afterwards why the replica refused it. */
function watchRefusal(
  raft: RaftGroup,
  peer: string,
  wire: WireMessage,
  { kind, term }: RaftMessage,
): () => RaftMessageRecord['refusal'] {
  const formerTerm = raft.term;
  if (wire.kind === 'vote_request') {
    const former = raft.history().ballots.at(-1);
    return () => {
      const ballot = raft.history().ballots.at(-1);
      return ballot === former ? 'ignored' : (ballot?.refusal ?? undefined);
    };
  }
  if (kind === 'timeout-now') return () => (raft.term > formerTerm ? undefined : 'ignored');
  if (kind !== 'append' && kind !== 'heartbeat' && (kind !== 'snapshot' || term === 0)) return () => undefined;
  const { log } = raft;
  const lacksPrevious =
    wire.kind === 'append' &&
    wire.previousIndex >= log.start.index &&
    log.termAt(wire.previousIndex) !== wire.previousTerm;
  return () => {
    if (term < formerTerm) return 'term';
    if (raft.leader !== peer) return 'ignored';
    return lacksPrevious ? 'log' : undefined;
  };
}
