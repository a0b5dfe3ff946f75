/** Lists everything that a leader of this build can log, with the log entry version that it requires for each part. */
import { ENTRY_KINDS, ENTRY_PAYLOADS } from '../../node/engine/log-entries.js';
import { encode } from '../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../protocol/schema/operations.js';
import { BATCHABLE_WRITE_NAMES } from '../../protocol/schema/services/key-batches.js';
import { findBatchable, SCREENING_CODES } from '../../protocol/schema/services/queues/queue-batches.js';
import { QUEUE_SETTINGS, SETTING_ENTRIES } from '../../protocol/schema/services/queues/queue-settings.js';
import type { NamingRule, Operation, ServiceDeclaration } from '../../protocol/schema/services/service.js';
import { SERVICES } from '../../protocol/schema/services/services.js';
import { listForms } from './field-forms.js';

export interface Fact {
  readonly since: number;
  readonly text: string;
}

/** The entry version that introduced each kind of entry. The code that proposes the entry must check that version. */
const SINCE_BY_ENTRY_KIND: Record<keyof typeof ENTRY_KINDS, number> = {
  ...{ command: 1, firstCommand: 1, sweep: 1, expire: 1, tick: 1, fences: 1, found: 1, place: 1, settled: 1, gone: 1 },
  ...{ date: 3, plan: 3, digest: 4, wallPlan: 4, revoke: 4, deferredDate: 4, combinedCommand: 4, pressure: 6 },
  chunkReader: 8,
  exemptingFences: 9,
  audited: 11,
  skipped: 11,
};

/** Latin-1 and a sample of other characters, all of which have the same category in every version of Unicode. */
const PROBED_CODE_POINTS = [...Array(256).keys(), 0x200b, 0x200c, 0x200d, 0x202e, 0x4e00, 0xfeff, 0x1f600];

export function describeLogSchema(): Fact[] {
  return [
    ...(Object.keys(ENTRY_KINDS) as (keyof typeof ENTRY_KINDS)[]).flatMap(describeEntryKind),
    ...SERVICES.flatMap(({ home, operations }: ServiceDeclaration) =>
      Object.entries(operations).flatMap(([name, operation]) => describeOperation(name, operation, home)),
    ),
    { since: OPERATIONS['queue.batch'].since, text: `queue.batch: screening codes ${SCREENING_CODES.join(' ')}` },
    ...BATCHABLE_WRITE_NAMES.map((name) => ({
      since: Math.max(OPERATIONS['line.batch'].since, OPERATIONS[name].since),
      text: `line.batch: can contain ${name}`,
    })),
    ...SETTING_ENTRIES.map(([name, { since, default: value, off }]) => ({
      since,
      text: `setting ${name}: default ${value}${off ? `, off ${off.value}` : ''}`,
    })),
  ];
}

function describeEntryKind(kind: keyof typeof ENTRY_KINDS): Fact[] {
  const forms = (ENTRY_PAYLOADS[kind] ?? []).flatMap((payload) => listForms(payload, `entry ${kind}`));
  // `npm test` checks no types, so a kind can be missing from the table.
  const since = SINCE_BY_ENTRY_KIND[kind] ?? 1;
  return [
    { since, text: `entry ${kind}: kind ${ENTRY_KINDS[kind]}` },
    ...forms.map(({ text, example }) => ({
      since: Math.max(since, kind === 'revoke' ? versionOfRights(example) : 0),
      text,
    })),
  ];
}

/** A `revoke` entry copies the permissions of users, so a `user.set` has already required their version. */
function versionOfRights(revocations: unknown): number {
  const [[rights = []] = []] = revocations as [rights: unknown[]][];
  return requiredVersionOf(OPERATIONS['user.set'], ['user', rights, 0]);
}

/** A read is logged if it carries a fencing token. */
export function describeOperation(name: string, operation: Operation<unknown, unknown>, home: string): Fact[] {
  if (operation.isUnlogged) return [];
  const { kind, number, since, argument, nameRule } = operation;
  const forms = listForms(argument, name);
  const traits = [
    `${kind} ${number} in ${home}`,
    operation.unsequenced && 'unsequenced',
    operation.ignoresArgument && 'any argument',
    findBatchable(number, encode(forms[0]?.example)) && 'batchable',
    nameRule && describeNameRule(nameRule),
  ];
  return [
    { since, text: `${name}: ${traits.filter(Boolean).join(', ')}` },
    ...forms.map(({ text, example }) => ({ since: Math.max(since, requiredVersionOf(operation, example)), text })),
  ];
}

/** Asks what the leader asks, instead of reading the declaration: a `since` that no code enforces protects nothing. */
function requiredVersionOf(operation: Operation<unknown, unknown>, argument: unknown): number {
  if (operation !== OPERATIONS['queue.configure']) return operation.argumentSince?.(argument) ?? 0;
  // A leader logs a newer setting, and every replica rejects it until the rules switch.
  const [changes] = OPERATIONS['queue.configure'].argument.check(argument);
  return Math.max(operation.argumentSince?.(argument) ?? 0, ...changes.map(([name]) => QUEUE_SETTINGS[name].since));
}

function describeNameRule({ isValid }: NamingRule): string {
  const rejected = new Set(PROBED_CODE_POINTS.filter((code) => !isValid(`a${String.fromCodePoint(code)}a`)));
  const starts = [...rejected].filter((code) => !rejected.has(code - 1));
  const ends = [...rejected].filter((code) => !rejected.has(code + 1));
  const ranges = starts.map((start, i) => [...new Set([start, ends[i]])].map((code) => code?.toString(16)).join('-'));
  return `${isValid('') ? '' : 'non-empty '}name without ${ranges.join(' ')}`;
}
