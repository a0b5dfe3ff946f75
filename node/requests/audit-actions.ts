/** Decides which requests are audited, and describes them without secrets, hashes or message bodies. */
import { decode } from '../../protocol/encoding/codec.js';
import { DEFAULT_QUEUE, type DeclaredOperation, findOperation, OPERATIONS } from '../../protocol/schema/operations.js';
import type { AccessRequirement } from '../../protocol/schema/primitives/permissions.js';
import type { AuditProgress } from '../../protocol/schema/services/service.js';
import { decodeEnvelope, type Envelope } from '../../protocol/wire/envelope.js';
import type { MessageOf, WireMessage } from '../../protocol/wire/messages.js';
import { readArgument } from '../engine/fast-codec.js';
import { requiredAccessOf } from './required-permissions.js';

/** An audited request. The text fields have the same meaning as in `AuditLine`. */
export interface AuditAction {
  readonly action: string;
  readonly target: string;
  readonly detail: string;
  readonly request: string;
  /** True for bookkeeping, status checks and the pieces of a backup, which are logged only if they are forbidden. */
  readonly isRoutine: boolean;
  /** True if the request claims to continue a paged action. */
  readonly isLaterPage?: boolean;
  /** Reads the encoded result of a paged action's command. Returns undefined for other actions. */
  progressOf?(result: Buffer): AuditProgress | undefined;
}

const AUDITED_OPERATIONS: ReadonlySet<number> = new Set(
  Object.values(OPERATIONS)
    .filter(({ audit, needs }) => audit !== undefined || alwaysNeedsOperator(needs))
    .map(({ number }) => number),
);

/** The arguments of admin requests that can be logged as the target, in order of preference. */
const TARGET_ARGUMENTS = ['group', 'path', 'file', 'peers', 'operation', 'reach'];
/** The arguments of admin requests that are logged. Other arguments can hold private keys. */
const LOGGED_ARGS = [
  'to',
  'index',
  'force',
  'way',
  'ms',
  'disk',
  'percent',
  'deep',
  'flush',
  'policy',
  'capacity',
  'purge',
];

/** Returns undefined if the request is not audited. */
export function auditActionOf(message: WireMessage): AuditAction | undefined {
  switch (message.kind) {
    case 'read':
      return AUDITED_OPERATIONS.has(message.operation) ? describeOperation(message, '') : undefined;
    case 'admin':
      return requiredAccessOf(message).needs.some(isPrivileged) ? describeAdmin(message) : undefined;
    case 'command':
      return tryDecode(() => auditActionOfCommand(decodeEnvelope(message.envelope)));
    default:
      return undefined;
  }
}

/** Returns undefined if the command is not audited. Runs for every command. */
export function auditActionOfCommand(envelope: Envelope): AuditAction | undefined {
  if (!AUDITED_OPERATIONS.has(envelope.operation)) return undefined;
  const { group, session, lane } = envelope;
  const action = describeOperation(envelope, session === 0 ? '' : `${group}/${session}/${lane}`);
  return action?.action === 'session.close' && action.target === String(session) ? undefined : action;
}

function describeOperation(
  request: Pick<Envelope, 'operation' | 'name' | 'body'>,
  requestId: string,
): AuditAction | undefined {
  const { name: action, operation, service } = findOperation(request.operation) as DeclaredOperation;
  const argument = tryDecode(() => operation.argument.check(decode(request.body)) as readonly unknown[]);
  const rule = typeof operation.audit === 'object' && argument !== undefined ? operation.audit : undefined;
  if (rule?.covers?.(argument) === false) return undefined;
  const [subject] = argument ?? [];
  const target = service.home === 'shard' ? request.name || DEFAULT_QUEUE : formatValue(subject);
  const text = argument === undefined ? '' : operation.explain(argument, request.name, 0);
  // Only `secrets` shows whether `user.set` revokes the user's earlier secrets, so the audit log includes it.
  const kept = action === 'user.set' ? readArgument(action, request.body)?.secrets : undefined;
  const suffix = kept === undefined ? '' : ` (earlier secrets kept: up to ${kept})`;
  const details = Object.entries(rule?.details?.(argument) ?? {}).flatMap(([name, value]) =>
    value === undefined ? [] : `${name}=${value}`,
  );
  return {
    action,
    target,
    detail: [text + suffix, ...details].join(' '),
    request: requestId,
    isRoutine: operation.audit === 'if forbidden',
    isLaterPage: rule?.isLaterPage?.(argument) ?? false,
    progressOf: (result) => tryDecode(() => rule?.progress?.(decode(result), argument)),
  };
}

function describeAdmin({ word: command, argument }: MessageOf<'admin'>): AuditAction {
  const fields = new Map(typeof argument === 'object' && argument !== null ? Object.entries(argument) : []);
  const isRoutine = command === 'findings' || command === 'logins' || (command === 'backup' && !fields.has('group'));
  const action = { action: command, request: '', isRoutine };
  if (command === 'certificate') {
    if (fields.size === 1 && fields.get('status') === true)
      return { ...action, target: '', detail: 'status', isRoutine: true };
    return { ...action, target: '', detail: fields.has('cert') ? 'replace' : 'export' };
  }
  const targets = command === 'evict' ? ['key'] : TARGET_ARGUMENTS;
  const settings = LOGGED_ARGS.filter((name) => fields.has(name)).map(
    (name) => `${name}=${formatValue(fields.get(name))}`,
  );
  return {
    ...action,
    target: formatValue(fields.get(targets.find((name) => fields.has(name)) ?? '')),
    detail: settings.join(' '),
  };
}

function formatValue(value: unknown): string {
  if (Array.isArray(value)) return value.filter((item) => typeof item === 'string').join(',');
  return typeof value === 'object' || value === undefined ? '' : String(value);
}

function isPrivileged(need: AccessRequirement): boolean {
  return 'level' in need && (need.level === 'operate' || need.level === 'join' || need.level === 'backup');
}

/** True if an operation always needs a privileged permission. One that depends on the argument throws for no body. */
function alwaysNeedsOperator(needs: (body: Buffer, name: string) => readonly AccessRequirement[]): boolean {
  return tryDecode(() => needs(Buffer.alloc(0), '').some(isPrivileged)) ?? false;
}

/** Returns undefined if `read` throws. The request is then malformed, and its handler rejects it. */
function tryDecode<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
