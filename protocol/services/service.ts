/**
 * What a service is, declared once: its operations, what of it has a limit, what is measured. The catalogues (operations.ts, metrics.ts), where
 * clients send its operations, how `log` tells its entries and the tables of docs/reference.md follow from that.
 */
import { decode } from '../codec.js';
import type { Field } from '../fields.js';
import type { MetricDeclaration, MetricKind } from '../metric.js';
import type { AccessRequirement, AccessRule } from '../rights.js';

/** `command` goes through the log, `read` is answered after a read index. */
export type OperationKind = 'command' | 'read';

/** What can outlast the permission check of a command: its wait for an outcome, or a hold that it gets. */
export type LastingEffect = 'wait' | 'hold';

/** What may be called so: the queues, say, or the keys. */
export interface NamingRule {
  isValid(name: string): boolean;
  /** The same in words. */
  readonly rule: string;
}

/** A file whose chunks a client claims to have sent to `nodes`. */
export interface StagedFile {
  readonly path: string;
  readonly root: Buffer;
  readonly size: number;
  readonly nodes: readonly string[];
}

/** An operation: the argument `A` that stands in the body of a command or a read, and the result `R`, a MessagePack value each. */
export interface Operation<A, R, F extends OperationKind = OperationKind> {
  readonly number: number;
  readonly form: F;
  /** What the envelope names. Left out where that is nothing, or does not matter. */
  readonly about?: NamingRule;
  readonly argument: Field<A>;
  /** True if any body is accepted, because the handler never reads it. */
  readonly ignoresArgument?: true;
  /**
   * The error message for a malformed argument; new operations need none. It is stored with the cached response, but
   * replica comparison ignores it, so releases can word it differently.
   */
  readonly takes?: string;
  readonly result: Field<R>;
  /** The version of log entries (node/docs/design/storage.md, "Formats") that first had it. */
  readonly since: number;
  /** What whoever asks for it has to be allowed. @throws when `body` holds no argument of it */
  needs(body: Buffer, name: string): readonly AccessRequirement[];
  /**
   * What a revoked permission must end. The service lists these waits and holds as claims (node/services/claims.ts).
   * Default: the operation leaves neither.
   */
  readonly lasting?: readonly LastingEffect[];
  /** True when it takes space, with this argument: then it is refused while too few members have room on their disks. */
  readonly grows: (argument: Buffer) => boolean;
  /** The file whose chunks the argument names. The log cannot know whether they exist, so the leader checks first. */
  staged?(argument: A): StagedFile;
  /** For the table of operations: the names of what argument and result hold, and what it does. */
  readonly meaning: string;
  /**
   * It as an entry of the log, in words. `name`: what it is about; `lane`: its number in the lane of its session.
   * @throws FieldError when `argument` is none of its
   */
  explain(argument: unknown, name: string, lane: number): string;
}

/** What has to be said of an operation. */
export interface OperationSpec<A, R>
  extends Pick<
    Operation<A, R>,
    'about' | 'argument' | 'ignoresArgument' | 'lasting' | 'staged' | 'takes' | 'result' | 'since' | 'meaning'
  > {
  /** Left out for what never takes space. */
  readonly grows?: boolean | ((argument: Buffer) => boolean);
  readonly needs: AccessRule<A>;
  readonly text: (argument: A, name: string, lane: number) => string;
}

/** An operation that goes through the log. */
export const command = <A, R>(number: number, spec: OperationSpec<A, R>): Operation<A, R, 'command'> =>
  createOperation(number, 'command', spec);

/** An operation that only looks. */
export const read = <A, R>(number: number, spec: OperationSpec<A, R>): Operation<A, R, 'read'> =>
  createOperation(number, 'read', spec);

function createOperation<A, R, F extends OperationKind>(
  number: number,
  form: F,
  spec: OperationSpec<A, R>,
): Operation<A, R, F> {
  const { text, grows = false, needs, ...rest } = spec;
  const addsData = typeof grows === 'function' ? grows : () => grows;
  return {
    number,
    form,
    grows: addsData,
    needs(body, name) {
      if (typeof needs === 'function') return needs(rest.argument.check(decode(body)), name);
      return 'fromName' in needs ? [needs.fromName(name)] : needs;
    },
    ...rest,
    explain: (argument, name, lane) => text(rest.argument.check(argument), name, lane),
  };
}

/** A bound, and what it is a bound of. */
export interface LimitDeclaration {
  readonly value: number;
  readonly meaning: string;
}

export const limit = (value: number, meaning: string): LimitDeclaration => ({ value, meaning });

/** Limits as plain numbers, which a test may turn down. */
export type LimitValues<L> = { readonly [N in keyof L]: number };

export function toLimitValues<L extends Readonly<Record<string, LimitDeclaration>>>(limits: L): LimitValues<L> {
  return Object.fromEntries(Object.entries(limits).map(([name, { value }]) => [name, value])) as LimitValues<L>;
}

/** A service as declared. */
export interface ServiceDeclaration {
  /** Which group serves it: that of the shard to which the name hashes that an operation is about, `c`, or any by itself. */
  readonly home: 'shard' | 'c' | 'any';
  /** By name: `line.take`. */
  readonly operations: Readonly<Record<string, Operation<unknown, unknown>>>;
  readonly limits: Readonly<Record<string, LimitDeclaration>>;
  readonly metrics: Readonly<Record<string, MetricDeclaration<MetricKind, string>>>;
}
