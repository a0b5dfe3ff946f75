/**
 * The types for declaring a service: its operations, limits and metrics. The operation and metric registries, request
 * routing, the output of `log` and the tables in docs/reference.md are derived from these declarations.
 */
import { decode } from '../../encoding/codec.js';
import type { Field } from '../../encoding/fields.js';
import type { MetricDeclaration, MetricKind } from '../primitives/metric.js';
import type { AccessRequirement, AccessRule } from '../primitives/permissions.js';

/** A `command` goes through the Raft log. A `read` is served after obtaining a read index. */
export type OperationKind = 'command' | 'read';

/** What a command leaves active after its permission check: a wait for its result, or a hold that it acquired. */
export type LastingEffect = 'wait' | 'hold';

export interface NamingRule {
  isValid(name: string): boolean;
  readonly rule: string;
}

/** A file whose chunks a client claims to have sent to `nodes`. */
export interface StagedFileRef {
  readonly path: string;
  readonly root: Buffer;
  readonly size: number;
  readonly nodes: readonly string[];
}

/** The changes after which a subscription is read again. */
export interface Topic {
  readonly name: string;
  /** If true, the topic covers every name that starts with `name`. */
  readonly isPrefix?: true;
  /** Limits the topic to one numbered part of the name, such as a job of a queue. */
  readonly item?: number;
}

/**
 * Makes a read usable as a subscription, in which the leader repeats the read after each change of its topic. The
 * argument contains the cursor. The service must report its changes to a `ChangeFeed`.
 */
export interface SubscriptionRules<A, R> {
  topic(argument: A, name: string): Topic;
  /** Returns the argument of the following read, or undefined if `result` is final and ends the subscription. */
  next(argument: A, result: R): A | undefined;
  /** True if a result that is not final has nothing new. The leader does not send it, and waits for a change. */
  isEmpty(argument: A, result: R): boolean;
}

/** A command or read with the argument type `A` and the result type `R`, each encoded as one MessagePack value. */
export interface Operation<A, R, F extends OperationKind = OperationKind> {
  readonly number: number;
  readonly kind: F;
  /** The rule for the name in the envelope. Absent if the operation does not use that name. */
  readonly nameRule?: NamingRule;
  readonly argument: Field<A>;
  /** True if any body is accepted, because the handler never reads it. */
  readonly ignoresArgument?: true;
  /** The error message for a malformed argument; new operations need none. Replica comparison ignores its text. */
  readonly malformedMessage?: string;
  readonly result: Field<R>;
  /** The log entry version that introduced the operation (node/docs/design/storage.md, "Formats"). */
  readonly since: number;
  /** The log entry version that introduced the newest part of an argument, if that can be later than `since`. */
  argumentSince?(argument: A): number;
  /** The name of the operation that replaces this one. Nodes still serve this one for clients of earlier releases. */
  readonly supersededBy?: string;
  /** Returns the access that the caller must have. @throws if `body` is not a valid argument */
  needs(body: Buffer, name: string): readonly AccessRequirement[];
  /** What the command leaves active (a wait, a hold), which must end if the user loses permission. Default: none. */
  readonly lasting?: readonly LastingEffect[];
  /** True if the command is idempotent and can be sent with sequence number 0, outside its session's order. */
  readonly unsequenced?: true;
  /**
   * True if this argument adds new data. Such a command is rejected while too few members have free disk space. For
   * the commands that help a job to finish, the leader decides by their effect instead (node/requests/space-use.ts).
   */
  readonly grows: (argument: Buffer) => boolean;
  /** The file whose chunks the argument names. The leader checks that they exist, as the state machine cannot. */
  staged?(argument: A): StagedFileRef;
  /** Set if the read can also be opened as a subscription. */
  readonly subscription?: SubscriptionRules<A, R>;
  /** The description of the operation, its argument and its result in the protocol reference. */
  readonly description: string;
  /** Formats a request for the log view, given its envelope's name and sequence number. @throws FieldError */
  explain(argument: unknown, name: string, lane: number): string;
}

export interface OperationSpec<A, R> extends Omit<Operation<A, R>, 'number' | 'kind' | 'needs' | 'grows' | 'explain'> {
  /** Whether the operation adds data, and so needs free disk space. Default: false. */
  readonly grows?: boolean | ((argument: Buffer) => boolean);
  readonly needs: AccessRule<A>;
  readonly text: (argument: A, name: string, lane: number) => string;
}

/** Declares an operation that goes through the Raft log. */
export const command = <A, R>(number: number, spec: OperationSpec<A, R>): Operation<A, R, 'command'> =>
  createOperation(number, 'command', spec);

export const read = <A, R>(number: number, spec: OperationSpec<A, R>): Operation<A, R, 'read'> =>
  createOperation(number, 'read', spec);

function createOperation<A, R, F extends OperationKind>(
  number: number,
  kind: F,
  spec: OperationSpec<A, R>,
): Operation<A, R, F> {
  const { text, grows = false, needs, ...rest } = spec;
  const addsData = typeof grows === 'function' ? grows : () => grows;
  return {
    number,
    kind,
    grows: addsData,
    needs(body, name) {
      if (typeof needs === 'function') return needs(rest.argument.check(decode(body)), name);
      return 'fromName' in needs ? [needs.fromName(name)] : needs;
    },
    ...rest,
    explain: (argument, name, lane) => text(rest.argument.check(argument), name, lane),
  };
}

export interface LimitDeclaration {
  readonly value: number;
  readonly description: string;
  readonly isScaled?: true;
}

export const limit = (value: number, description: string): LimitDeclaration => ({ value, description });

/**
 * A capacity of one shard, which is multiplied in a cluster with fewer than 32 shards. The work of one log entry must
 * not grow with it, which rules out anything that is released all at once when a session ends.
 */
export const scaledLimit = (value: number, description: string): LimitDeclaration => ({
  value,
  description,
  isScaled: true,
});

/** Limits as plain numbers, which a test can lower. */
export type LimitValues<L> = { readonly [N in keyof L]: number };

export function toLimitValues<L extends Readonly<Record<string, LimitDeclaration>>>(limits: L): LimitValues<L> {
  return Object.fromEntries(Object.entries(limits).map(([name, { value }]) => [name, value])) as LimitValues<L>;
}

export interface ServiceDeclaration {
  /** The Raft group that serves the operations: the shard that the name hashes to, `c`, or each group for itself. */
  readonly home: 'shard' | 'c' | 'any';
  readonly operations: Readonly<Record<string, Operation<unknown, unknown>>>;
  readonly limits: Readonly<Record<string, LimitDeclaration>>;
  readonly metrics: Readonly<Record<string, MetricDeclaration<MetricKind, string>>>;
}
