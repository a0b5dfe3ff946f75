/** Decides which requests are audited, and describes them without secrets, hashes or message bodies. */
import { decode } from '../../protocol/codec.js';
import { decodeEnvelope, type Envelope } from '../../protocol/envelope.js';
import type { Message, MessageOf } from '../../protocol/messages.js';
import {
  DEFAULT_QUEUE,
  type DeclaredOperation,
  findOperation,
  OPERATIONS,
  type OperationName,
} from '../../protocol/operations.js';
import type { AccessRequirement } from '../../protocol/rights.js';
import { askedOf } from './needs.js';

/** An audited request. The text fields are those of `AuditLine`. */
export interface Action {
  readonly action: string;
  readonly target: string;
  readonly detail: string;
  readonly request: string;
  /** True for bookkeeping, status checks and the pieces of a backup, which are logged only if they are forbidden. */
  readonly isRoutine: boolean;
}

/** Operations that are audited although they do not always need `operate`. */
const ALSO_AUDITED: readonly OperationName[] = ['queue.purge', 'queue.clear', 'session.open', 'session.close'];
/** Nodes send these continuously or at each start. */
const ROUTINE: ReadonlySet<OperationName> = new Set(['file.holds', 'session.open']);

const AUDITED: ReadonlySet<number> = new Set(
  Object.entries(OPERATIONS)
    .filter(([name, { needs }]) => ALSO_AUDITED.includes(name as OperationName) || alwaysNeedsOperator(needs))
    .map(([, { number }]) => number),
);

/** Arguments of admin requests that can be the target, in order of preference. */
const TARGETS = ['group', 'path', 'file', 'peers', 'operation', 'reach'];
/** Arguments of admin requests that are logged. Others can hold private keys. */
const SETTINGS = ['to', 'index', 'force', 'way', 'ms', 'disk', 'percent', 'deep', 'flush', 'policy', 'capacity'];

/** Returns undefined if the request is not audited. */
export function actionOf(message: Message): Action | undefined {
  switch (message.kind) {
    case 'read':
      return AUDITED.has(message.operation) ? describe(message, '') : undefined;
    case 'admin':
      return askedOf(message).needs.some(isPrivileged) ? describeAdmin(message) : undefined;
    case 'command':
      return attempt(() => actionOfCommand(decodeEnvelope(message.envelope)));
    default:
      return undefined;
  }
}

/** Returns undefined if the command is not audited. Runs for every command. */
export function actionOfCommand(envelope: Envelope): Action | undefined {
  if (!AUDITED.has(envelope.operation)) return undefined;
  const { group, session, lane } = envelope;
  const action = describe(envelope, session === 0 ? '' : `${group}/${session}/${lane}`);
  return action.action === 'session.close' && action.target === String(session) ? undefined : action;
}

function describe(asked: Pick<Envelope, 'operation' | 'name' | 'body'>, request: string): Action {
  const { name: action, operation, service } = findOperation(asked.operation) as DeclaredOperation;
  const argument = attempt(() => operation.argument.check(decode(asked.body)) as readonly unknown[]);
  const [subject, , secretsKept] = argument ?? [];
  const target = service.home === 'shard' ? asked.name || DEFAULT_QUEUE : textOf(subject);
  const text = argument === undefined ? '' : operation.explain(argument, asked.name, 0);
  // Only this number distinguishes forgetting a secret from a change that keeps it.
  const kept = action === 'user.set' && argument !== undefined ? ` (earlier secrets kept: up to ${secretsKept})` : '';
  return { action, target, detail: text + kept, request, isRoutine: ROUTINE.has(action) };
}

function describeAdmin({ word, argument }: MessageOf<'admin'>): Action {
  const given = new Map(typeof argument === 'object' && argument !== null ? Object.entries(argument) : []);
  const action = { action: word, request: '', isRoutine: word === 'backup' && !given.has('group') };
  if (word === 'certificate') {
    if (given.size === 1 && given.get('status') === true)
      return { ...action, target: '', detail: 'status', isRoutine: true };
    return { ...action, target: '', detail: given.has('cert') ? 'replace' : 'export' };
  }
  const targets = word === 'evict' ? ['key'] : TARGETS;
  const settings = SETTINGS.filter((name) => given.has(name)).map((name) => `${name}=${textOf(given.get(name))}`);
  return {
    ...action,
    target: textOf(given.get(targets.find((name) => given.has(name)) ?? '')),
    detail: settings.join(' '),
  };
}

function textOf(value: unknown): string {
  if (Array.isArray(value)) return value.filter((item) => typeof item === 'string').join(',');
  return typeof value === 'object' || value === undefined ? '' : String(value);
}

function isPrivileged(need: AccessRequirement): boolean {
  return 'level' in need && (need.level === 'operate' || need.level === 'join' || need.level === 'backup');
}

/** Permissions that depend on the argument cannot be computed from an empty body, and throw. */
function alwaysNeedsOperator(needs: (body: Buffer, name: string) => readonly AccessRequirement[]): boolean {
  return attempt(() => needs(Buffer.alloc(0), '').some(isPrivileged)) ?? false;
}

/** Returns undefined for a malformed request, which the code that serves it rejects. */
function attempt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
