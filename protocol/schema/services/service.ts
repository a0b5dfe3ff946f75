/**
 * The types for declaring a service: its operations, limits and metrics. The operation and metric registries, request
 * routing, the output of `log` and the tables in docs/reference.md are derived from these declarations.
 */
import { decodeShared } from '../../encoding/codec.js';
import type { Field, FieldValue } from '../../encoding/fields.js';
import { hasNewerPart, versionOfValue } from '../primitives/field-versions.js';
import type { MetricDeclaration, MetricKind } from '../primitives/metric.js';
import type { Argument, Decoded } from '../primitives/params.js';
import type { AccessRequirement, AccessRule } from '../primitives/permissions.js';
import type { OperationTraits } from './traits.js';

/** A `command` goes through the Raft log. A `read` is served after obtaining a read index. */
export type OperationKind = 'command' | 'read';

/** What a command leaves active after its permission check: a wait for its result, or a hold that it acquired. */
export type LastingEffect = 'wait' | 'hold';

export interface NamingRule {
  isValid(name: string): boolean;
  readonly rule: string;
}

/** Declares that an operation's envelope names a resource, and the access to it that the caller must have. */
export function accessByName(nameRule: NamingRule, fromName: (name: string) => AccessRequirement) {
  return { nameRule, needs: { fromName } };
}

/** A file whose chunks a client claims to have sent to `nodes`. */
export interface StagedFileRef {
  readonly path: string;
  readonly root: Buffer;
  readonly size: number;
  readonly nodes: readonly string[];
  readonly voucher: Buffer | null;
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
  /** True if a further change usually follows soon. On a topic with many subscribers, the leader briefly waits for it. */
  canWait?(result: R): boolean;
}

/** What one command of a paged action has done. */
export interface AuditProgress {
  /** The number of jobs that the command has removed, or null if the action removes no jobs. */
  readonly jobs: number | null;
  readonly isLast: boolean;
}

/** Selects and describes the requests of an operation that the audit log records. */
export interface AuditRule<A, R> {
  /** False for an ordinary request, which is not recorded. Default: true. */
  covers?(argument: A): boolean;
  /** True if the request continues a paged action, which is recorded once. */
  isLaterPage?(argument: A): boolean;
  /** Reads the result of a paged action's command. The action's line has the sum of the jobs. */
  progress?(result: R, argument: A): AuditProgress | undefined;
  /** The arguments to record that the operation's `text` omits. They must contain no secrets or bodies. */
  details?(argument: A): Readonly<Record<string, string | number | boolean | undefined>>;
}

/** A command or read with the argument type `A` and the result type `R`, each encoded as one MessagePack value. */
export interface Operation<A, R, F extends OperationKind = OperationKind, L = Argument<A>> extends OperationTraits {
  readonly number: number;
  readonly kind: F;
  /** The rule for the name in the envelope. Absent if the operation does not use that name. */
  readonly nameRule?: NamingRule;
  readonly argument: L;
  /** True if any body is accepted, because the handler never reads it. */
  readonly ignoresArgument?: true;
  readonly result: Field<R>;
  /** The log entry version that introduced the operation (node/docs/design/storage.md, "Formats"). */
  readonly since: number;
  /**
   * True for a read that was added without a new log entry version. In a log entry, as with a fencing token, it fails
   * with `UNKNOWN_COMMAND`, because it does so on the replicas that do not know it.
   */
  readonly isUnlogged?: true;
  /**
   * The log entry version that introduced the newest part of an argument, if that can be later than `since`. It derives
   * from the `since` of the argument's fields, so declare it only for a new value of a released field.
   */
  argumentSince?(argument: A): number;
  /** The name of the operation that replaces this one. Nodes refuse requests for this one, but replay its entries. */
  readonly supersededBy?: string;
  /** True if nodes accept requests for this operation although it is superseded. */
  readonly isStillServed?: boolean;
  /** Returns the access that the caller must have. @throws if `body` is not a valid argument */
  needs(body: Buffer, name: string): readonly AccessRequirement[];
  /**
   * Returns the argument with which the request runs for a user who is below a requirement's `restrictedBelow`. State
   * machines know no permissions, so the argument carries the restriction. Default: sets the parameter `restricted`.
   */
  restrict?(argument: A): A;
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
  /**
   * When the audit log records the operation. Default: always if it needs a privileged permission, otherwise never. A
   * command whose outcome has `isUnchanged` is never recorded.
   */
  readonly audit?: 'always' | 'if forbidden' | AuditRule<A, R>;
  /** Describes the operation in the protocol reference, which appends the help of each parameter. */
  readonly description: string;
  /** Formats a request for the log view, given its envelope's name and sequence number. @throws FieldError */
  explain(argument: unknown, name: string, lane: number): string;
  /** Like `explain`, but in the manual's words. The text can change between releases. @throws FieldError */
  summarize(argument: unknown, name: string, lane: number): string;
}

/** The functions of a declaration receive the argument as its handler does: as named fields. */
export interface OperationSpec<L extends Argument, R>
  extends Omit<Operation<Decoded<L>, R>, 'number' | 'kind' | 'argument' | 'needs' | 'grows' | 'explain' | 'summarize'> {
  readonly argument: L;
  /** Whether the operation adds data, and so needs free disk space. Default: false. */
  readonly grows?: boolean | ((argument: Buffer) => boolean);
  readonly needs: AccessRule<Decoded<L>>;
  /** The `command` of a log entry. Scripts match on it, so it must not change after its release. */
  readonly text: (argument: Decoded<L>, name: string, lane: number) => string;
  /** The text that users read, if `text` is neither a CLI command nor in the manual's words. Default: `text`. */
  readonly summary?: (argument: Decoded<L>, name: string, lane: number) => string;
}

type Declared<L extends Argument, R, F extends OperationKind> = Operation<FieldValue<L>, R, F, L>;

/** Declares an operation that goes through the Raft log. */
export const command = <L extends Argument, R>(number: number, spec: OperationSpec<L, R>) =>
  createOperation(number, 'command', spec) as Declared<L, R, 'command'>;

export const read = <L extends Argument, R>(number: number, spec: OperationSpec<L, R>) =>
  createOperation(number, 'read', spec) as Declared<L, R, 'read'>;

function createOperation<L extends Argument, R>(
  number: number,
  kind: OperationKind,
  spec: OperationSpec<L, R>,
): Operation<unknown, R> {
  const {
    text,
    summary = text,
    grows = false,
    needs,
    staged,
    subscription,
    argumentSince,
    audit,
    restrict,
    ...rest
  } = spec;
  const { argument } = spec;
  const toFields = argument.toFields as (value: unknown) => Decoded<L>;
  const toWire = (fields: unknown) => fields && argument.toTuple(fields);
  const sinceOf = (value: unknown) => Math.max(argumentSince?.(toFields(value)) ?? 0, versionOfValue(argument, value));
  return {
    number,
    kind,
    grows: typeof grows === 'function' ? grows : () => grows,
    needs(body, name) {
      if (typeof needs === 'function') return needs(toFields(argument.check(decodeShared(body))), name);
      if (!('fromName' in needs)) return needs;
      try {
        return [needs.fromArgument?.(toFields(argument.check(decodeShared(body))), name) ?? needs.fromName(name)];
      } catch {
        // A user with this access gets the error that describes the invalid argument.
        return [needs.fromName(name)];
      }
    },
    ...rest,
    ...((argumentSince || hasNewerPart(argument, spec.since)) && { argumentSince: sinceOf }),
    ...(audit && {
      audit:
        typeof audit === 'string'
          ? audit
          : {
              covers: (value) => audit.covers?.(toFields(value)) ?? true,
              isLaterPage: (value) => audit.isLaterPage?.(toFields(value)) ?? false,
              progress: (result, value) => audit.progress?.(result as R, toFields(value)),
              details: (value) => audit.details?.(toFields(value)) ?? {},
            },
    }),
    ...(restrict && { restrict: (value) => toWire(restrict(toFields(value))) }),
    ...(staged && { staged: (value) => staged(toFields(value)) }),
    ...(subscription && {
      subscription: {
        ...subscription,
        topic: (value, name) => subscription.topic(toFields(value), name),
        next: (value, result) => toWire(subscription.next(toFields(value), result)),
        isEmpty: (value, result) => subscription.isEmpty(toFields(value), result),
      },
    }),
    explain: (value, name, lane) => text(toFields(argument.check(value)), name, lane),
    summarize: (value, name, lane) => summary(toFields(argument.check(value)), name, lane),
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
