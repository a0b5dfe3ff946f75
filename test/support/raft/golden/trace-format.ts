/** Formats messages, entries, disk writes and state changes for golden traces. See test/golden/raft/README.md. */

import { decodeEntryBatch, type EntryBatch, forEachEntry, lastIndexOf } from '../../../../node/raft/entry-batch.js';
import type { RaftGroup } from '../../../../node/raft/group.js';
import type { LogWrite, ReadIndexResult } from '../../../../node/raft/state.js';
import {
  CONFIGURATION_ENTRY,
  NOOP_ENTRY,
  type NodeId,
  type PeerMessage,
  type Proposal,
  type Role,
} from '../../../../node/raft/types.js';

/** The state of a replica that a golden trace reports. */
export interface TracedState {
  readonly role: Role;
  readonly term: number;
  readonly vote: NodeId;
  readonly leader: NodeId;
  readonly commit: number;
  readonly firstIndex: number;
  readonly log: readonly string[];
}

export function captureState(group: RaftGroup): TracedState {
  const { role, term, leader, commit, first: firstIndex } = group.view();
  return { role, term, vote: group.vote, leader, commit, firstIndex, log: formatLogEntries(group) };
}

/** Describes the differences between two states of a replica, one per line. */
export function describeChanges(before: TracedState, after: TracedState): string[] {
  const lines: string[] = [];
  const facts: string[] = [];
  if (after.role !== before.role) facts.push(`becomes ${after.role}`);
  if (after.term !== before.term) facts.push(`term ${after.term}`);
  if (after.vote !== before.vote && after.vote !== '') facts.push(`votes for ${after.vote}`);
  if (after.leader !== before.leader) facts.push(after.leader === '' ? 'leader unknown' : `leader ${after.leader}`);
  if (facts.length > 0) lines.push(facts.join(', '));
  if (after.firstIndex !== before.firstIndex) lines.push(`compacts the log up to ${after.firstIndex - 1}`);
  const retained = before.log.slice(after.firstIndex - before.firstIndex);
  let commonLength = 0;
  while (commonLength < retained.length && retained[commonLength] === after.log[commonLength]) commonLength++;
  if (commonLength < retained.length) lines.push(`truncates ${retained.slice(commonLength).join(', ')}`);
  if (commonLength < after.log.length) lines.push(`appends ${after.log.slice(commonLength).join(', ')}`);
  const firstNewCommit = Math.max(before.commit + 1, after.firstIndex);
  if (firstNewCommit > before.commit + 1) lines.push(`restores the state at ${firstNewCommit - 1}`);
  if (firstNewCommit <= after.commit)
    lines.push(
      `commits and applies ${after.log.slice(firstNewCommit - after.firstIndex, after.commit - after.firstIndex + 1).join(', ')}`,
    );
  return lines;
}

/** Formats a message with all its fields except the Raft group and the cluster time. */
export function formatMessage(message: PeerMessage): string {
  switch (message.kind) {
    case 'vote_request': {
      const flags = `${message.pre ? ' pre' : ''}${message.transfer ? ' transfer' : ''}`;
      return `vote_request t${message.term}${flags}, last ${message.lastIndex}/${message.lastTerm}`;
    }
    case 'vote_reply':
      return `vote_reply t${message.term}${message.pre ? ' pre' : ''} ${message.granted ? 'granted' : 'refused'}`;
    case 'append': {
      const entries = message.runs.map((bytes) => formatEntryBatch(decodeEntryBatch(bytes))).join(', ');
      const header = `append t${message.term} after ${message.previousIndex}/${message.previousTerm}, commit ${message.commit}`;
      return `${header}: ${entries || 'no entries'}`;
    }
    case 'append_reply': {
      const { term, match, hintIndex, hintTerm } = message;
      const result = message.rejected ? `rejects ${match}, hint ${hintIndex}/${hintTerm}` : `match ${match}`;
      return `append_reply t${term} ${result}${message.repairing ? ', under repair' : ''}`;
    }
    case 'timeout_now':
      return `timeout_now t${message.term}`;
    case 'read_index':
      return `read_index t${message.term} ${formatReadContext(message.context)}`;
    case 'read_index_reply':
      return `read_index_reply t${message.term} ${formatReadResult(message)}`;
    case 'heartbeat': {
      const rows = message.groups.map(([, term, commit]) => `t${term}, commit ${commit}`);
      return `heartbeat ${message.round}: ${rows.join('; ')}`;
    }
    case 'heartbeat_reply': {
      const strays = message.strays.map(([, term]) => `not following in t${term}`);
      return `heartbeat_reply ${message.round}: ${strays.join('; ') || 'following'}`;
    }
  }
}

export function formatReadResult({ context, index, refused }: ReadIndexResult): string {
  return `${formatReadContext(context)} ${refused ? 'rejected' : `at ${index}`}`;
}

// A replica under repair numbers its read index requests downwards from the largest safe integer.
function formatReadContext(context: number): string {
  return context > Number.MAX_SAFE_INTEGER / 2 ? 'repair read' : `read ${context}`;
}

export function formatWrite({ hardState, start, batches }: LogWrite): string {
  const parts = batches.map((batch) => formatEntryBatch(batch));
  if (start !== null) parts.unshift(`log starts after ${start.index}/${start.term}`);
  if (hardState !== null) parts.unshift(`t${hardState.term} vote ${hardState.vote || 'none'}`);
  return parts.join(', ');
}

/** Formats an entry batch from index `from` onwards as "index/term payload", such as "4/2 x, 5/2 y". */
export function formatEntryBatch(batch: EntryBatch, from = batch.first): string {
  const bytes = batch.bytes ?? (batch.location as Buffer);
  const entries: string[] = [];
  forEachEntry(bytes, from, lastIndexOf(batch), (index, entry) => {
    entries.push(
      `${index}/${batch.term} ${formatProposal({ kind: entry[0] ?? NOOP_ENTRY, payload: entry.subarray(1) })}`,
    );
  });
  return entries.join(', ');
}

/** Formats all entries in a replica's log. */
export function formatLogEntries({ log }: RaftGroup): string[] {
  const entries: string[] = [];
  for (let batch = log.batchAt(log.first); batch !== undefined; batch = log.batchAt(lastIndexOf(batch) + 1))
    entries.push(...formatEntryBatch(batch, Math.max(batch.first, log.first)).split(', '));
  return entries;
}

export function formatProposal({ kind, payload }: Proposal): string {
  if (kind === NOOP_ENTRY) return 'no-op';
  if (kind !== CONFIGURATION_ENTRY) return payload.toString();
  const configuration: Record<string, readonly NodeId[]> = JSON.parse(payload.toString());
  const parts = Object.entries(configuration).filter(([, ids]) => ids.length > 0);
  return `{${parts.map(([part, ids]) => `${part} ${ids.join(' ')}`).join('; ')}}`;
}
