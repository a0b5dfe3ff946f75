/** Describes Raft log entries as one short, human-readable line that is safe to print. */
import { decodeShared } from '../../protocol/encoding/codec.js';
import { DEFAULT_QUEUE, type DeclaredOperation, findOperation } from '../../protocol/schema/operations.js';
import type { Envelope } from '../../protocol/wire/envelope.js';
import { decodeEntry, type InternalEntry, type ShardMove } from '../engine/log-entries.js';

export interface EntryDescription {
  readonly kind: 'command' | InternalEntry['kind'] | 'unknown';
  /** The session that sent the command, or 0 if the entry is not a session's command. */
  readonly session: number;
  /** For example `enqueue(5)` or `open session cli-1 10s`. At most 80 characters, without control characters. */
  readonly command: string;
  /** The entry in the manual's words, with the same limits as `command`. It can change between releases. */
  readonly summary: string;
  readonly bytes: number;
}

const COMMAND_TEXT_LENGTH_MAX = 80;

/** Describes any log entry, even a malformed one. */
export function explainEntry(bytes: Buffer): EntryDescription {
  const entry = decodeEntry(bytes);
  const explain = (
    kind: EntryDescription['kind'],
    session: number,
    text: string,
    summary = text,
  ): EntryDescription => ({
    kind,
    session,
    command: toPrintable(text),
    summary: toPrintable(summary),
    bytes: bytes.length,
  });
  switch (entry?.kind) {
    case 'command':
    case 'firstCommand': {
      const { envelope } = entry;
      const confirms = entry.kind === 'command' && entry.preceding !== undefined ? ' (with confirmation)' : '';
      const text = `${formatCommand(envelope, 'explain')}${confirms}`;
      return explain('command', envelope.session, text, formatCommand(envelope, 'summarize'));
    }
    case 'sweep':
      return explain(
        'sweep',
        0,
        `sweep ${formatSessionCount(entry.sessions.length)} ended by ${entry.horizon}`,
        `clean up after ${formatSessionCount(entry.sessions.length)} that ended`,
      );
    case 'expire':
      return explain(
        'expire',
        0,
        `expire ${formatSessionCount(entry.sessions.length)}: ${entry.sessions.slice(0, 16).join(' ')}`,
      );
    case 'revoke': {
      const ids = entry.revocations.flatMap(({ sessions }) => sessions);
      return explain(
        'revoke',
        0,
        `revoke permissions of ${formatSessionCount(ids.length)}: ${ids.slice(0, 16).join(' ')}`,
      );
    }
    case 'tick':
      return explain('tick', 0, 'tick', 'advance the cluster time, for timeouts');
    case 'digest':
      return explain('digest', 0, 'compare replicas');
    case 'audited':
      return explain('audited', 0, `audited ${entry.index}`, `the audit log is complete up to entry ${entry.index}`);
    case 'skipped':
      return explain(
        'skipped',
        0,
        `skipped ${entry.total_ms} ms`,
        `the cluster has skipped ${entry.total_ms} ms in all`,
      );
    case 'fences': {
      const state = entry.exemptions === undefined ? 'no longer held' : 'discarded, unless still held';
      return explain('fences', 0, `fencing tokens below ${entry.floor} are ${state}`);
    }
    case 'pressure': {
      const limit = entry.jobs_max === null ? 'no job limit' : `${entry.jobs_max} jobs per queue`;
      return explain('pressure', 0, `disk pressure: ${limit}${entry.dropTarget > 0 ? ', drop history' : ''}`);
    }
    case 'date': {
      const time = entry.wall === 0 ? 'unknown' : formatTime(entry.wall);
      return explain('date', 0, `date ${time}`, `the wall-clock time is ${time}`);
    }
    case 'wallPlan': {
      const plans = entry.plans.map(([, name, , , next]) => `${name} ${next === 0 ? 'never' : formatTime(next)}`);
      return explain('plan', 0, `next runs: ${plans.join(', ')}`);
    }
    case 'plan':
      return explain(
        'plan',
        0,
        `next runs: ${entry.plans.map(([, name, , next]) => `${name} ${formatTime(next)}`).join(', ')}`,
      );
    case 'found':
      return explain('found', 0, `bootstrap ${entry.shards} shards on ${joinIds(entry.members)}`);
    case 'place':
      return explain('place', 0, `place ${entry.moves.map(formatMove).join(', ')}`);
    case 'settled':
      return explain(
        'settled',
        0,
        `settled ${joinIds(entry.shards)}`,
        `replicas have finished moving: ${joinIds(entry.shards)}`,
      );
    case 'gone':
      return explain(
        'gone',
        0,
        `removed ${joinIds(entry.members)}`,
        `removed ${joinIds(entry.members)} from the cluster`,
      );
    case undefined:
      return explain('unknown', 0, `unknown entry of kind ${bytes[0] ?? 'none'}`);
  }
}

/** Returns a command's operation name, or the kind of any other entry. The result contains no user data. */
export function operationNameOf(bytes: Buffer): string {
  const entry = decodeEntry(bytes);
  if (entry === undefined || !('envelope' in entry)) return entry?.kind ?? 'unknown';
  return findOperation(entry.envelope.operation)?.name ?? 'unknown';
}

type Wording = 'explain' | 'summarize';

function formatCommand(envelope: Envelope, wording: Wording): string {
  const fence = envelope.fence === '' ? '' : ` --fence ${envelope.fence}`;
  const declared = findOperation(envelope.operation);
  if (declared === undefined) return `operation ${envelope.operation}${fence}`;
  return `${formatOperation(declared, envelope, wording)}${fence}`;
}

function formatOperation(
  { name: operationName, operation }: DeclaredOperation,
  { name, lane, body }: Envelope,
  wording: Wording,
): string {
  try {
    return operation[wording](decodeShared(body), name, lane);
  } catch {
    const prefix = name === '' || name === DEFAULT_QUEUE ? '' : `${name}: `;
    return `${prefix}${operationName} (malformed)`;
  }
}

function formatTime(wall: number): string {
  const date = new Date(wall);
  return Number.isNaN(date.getTime()) ? `${wall}` : date.toISOString();
}

function formatSessionCount(count: number): string {
  return count === 1 ? '1 session' : `${count} sessions`;
}

function joinIds(rows: readonly (readonly [string, ...unknown[]])[]): string {
  return rows.map(([id]) => id).join(' ');
}

function formatMove([group, , replicas, leader]: ShardMove): string {
  return `${group} on ${replicas.join(' ')}${leader === '' ? '' : ` led by ${leader}`}`;
}

/** Truncates the text, and replaces characters that could move the cursor, or hide or reorder text. */
function toPrintable(text: string): string {
  const characters = [...text.replace(/[\p{Cc}\p{Cf}\p{Cs}\p{Co}\p{Zl}\p{Zp}]/gu, '\ufffd')];
  if (characters.length <= COMMAND_TEXT_LENGTH_MAX) return characters.join('');
  return `${characters.slice(0, COMMAND_TEXT_LENGTH_MAX - 1).join('')}…`;
}
