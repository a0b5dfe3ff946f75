/** The declarative description of a CLI command's arguments and flags, and the parsed types derived from it. */

import type { LockMode } from '../../protocol/client/types.js';
import type { Fence } from '../../protocol/schema/fence.js';
import type { DeliveryReceipt } from '../../protocol/schema/receipt.js';
import type { Text } from './advice.js';
import type { PartitionSides } from './partition-sides.js';

export interface ArgumentKinds {
  /** JSON (object keys need no quotes), bytes such as `hex:00ff`, or otherwise the token as a string. */
  value: unknown;
  word: string;
  /** The rest of the line, parsed as another command. Calling the function runs that command. */
  command: () => Promise<{ readonly result: unknown }>;
  node: string;
  /** All remaining tokens: the nodes after the first. */
  nodes: readonly string[];
  /** The ID of a new node, or the host:port on which it will listen. */
  newcomer: string;
  /** A Raft group such as `c` or `s0`, or a queue name that selects its shard. */
  group: string;
  queue: string;
  /** A message priority from 0 to 9. */
  priority: number;
  receipt: DeliveryReceipt;
  receipts: readonly DeliveryReceipt[];
  /** Two tokens on the command line: a queue name and a message body. */
  message: MessageArgument;
  /** A `name=value` pair. The flag can be repeated. */
  pairs: readonly (readonly [name: string, value: string])[];
  /** All remaining tokens, unparsed. A flag takes one token, and can be repeated. */
  texts: readonly string[];
  key: string;
  /** The version of a key or file. 0 means that it does not exist. */
  version: number;
  durability: 'memory' | 'quorum';
  lock: string;
  locks: readonly string[];
  semaphore: string;
  glob: string;
  /** A pattern. The flag can be repeated. */
  globs: readonly string[];
  mode: LockMode;
  modes: readonly LockMode[];
  /** A lock name and its fencing token, written as `lock:token`. */
  fence: Fence;
  token: number;
  permits: number;
  session: number;
  /** A substring of a metric name, or a glob. */
  metric: string;
  /** An integer from 1 to 500, unless the argument sets its own `max`. */
  count: number;
  index: number;
  /** A safe integer, which can be negative. */
  integer: number;
  /** A hold time in ms, typed as 200ms, 5s, 2m, 1h, 30d or 0. */
  duration: number;
  /** A duration in ms that can last years, such as a retention period. */
  span: number;
  /** A time to live in ms, which is above 0. `never` is Infinity. */
  lifetime: number;
  /** A point in time in ms since 1970, typed as ISO 8601 text such as 2030-01-31T08:00Z. */
  time: number;
  /** How long a command waits, in ms. */
  wait: number;
  /** A percentage from 0 to 100, written as in `10%`. */
  percent: number;
  /** All remaining tokens: node IDs, with a `|` between the two sides of a network partition. */
  sides: PartitionSides;
  text: string;
  /** The path of a file on the user's machine. */
  path: string;
  /** The path of a file in the cluster. */
  file: string;
  /** A folder in the cluster, without a trailing slash. The root, typed as `/`, is ''. */
  folder: string;
  choice: string;
  switch: true;
}
export type ArgumentKind = keyof ArgumentKinds;

export interface MessageArgument {
  readonly queue: string;
  readonly body: unknown;
}

export function isVariadic(kind: ArgumentKind): boolean {
  return kind === 'nodes' || kind === 'sides' || kind === 'locks' || kind === 'receipts' || kind === 'texts';
}

export function countValueTokens(kind: ArgumentKind): number {
  return kind === 'switch' ? 0 : kind === 'message' ? 2 : 1;
}

/** What a command does to the cluster, from least to most severe. */
export type CommandEffect = 'none' | 'reads' | 'changes' | 'destroys';

export interface ArgumentChoice {
  readonly help: string;
  readonly effect: CommandEffect;
  /** Describes the argument that must follow this choice on the command line, if any. */
  readonly needs?: string;
}

export interface ArgumentSpec {
  readonly name: string;
  readonly kind: ArgumentKind;
  readonly help: string;
  /** The argument can be omitted. If it has a `default`, its parsed value is never undefined. */
  readonly optional?: true;
  readonly default?: number;
  /** The upper limit of a `count` (default: `LISTED_ROWS_MAX`) or a `lifetime` (default: `LONG_DURATION_MS_MAX`). */
  readonly max?: number;
  /** The command's effect if this argument is given. Applies only if it is more severe than the command's own. */
  readonly effect?: CommandEffect;
  /** The name of a flag that can be given instead of this argument, or the names of several. */
  readonly replacedByFlag?: string | readonly string[];
  /** The name of a flag with which this argument is a `folder` instead of a `file`. */
  readonly isFolderWith?: string;
  /** Advice that is appended to the error for an invalid value, in case the user meant something else. */
  readonly adviceIfInvalid?: Text;
  /** Shown in the usage line instead of `name`. */
  readonly placeholder?: string;
  /** Literal values that are accepted in addition to the values of the argument's kind, such as `auto`. */
  readonly keywords?: readonly string[];
  readonly choices?: Readonly<Record<string, ArgumentChoice>>;
}

/** Returns the argument as a command with `flags` reads it. */
export function resolveArgument(argument: ArgumentSpec, flags: object): ArgumentSpec {
  const { name, help, isFolderWith } = argument;
  return isFolderWith !== undefined && Object.hasOwn(flags, isFolderWith) ? { name, help, kind: 'folder' } : argument;
}

export interface FlagSpec {
  readonly name: string;
  readonly kind: ArgumentKind;
  readonly help: string;
  readonly choices?: Readonly<Record<string, ArgumentChoice>>;
  readonly allowsEmpty?: true;
  /** The command's effect if this flag is given. Applies only if it is more severe than the command's own. */
  readonly effect?: CommandEffect;
  /** Shown in the usage line instead of the kind. */
  readonly placeholder?: string;
}

/** The area that a command acts on. Help output groups commands by `HELP_TOPICS` instead. */
const COMMAND_SECTIONS = ['queue', 'locks', 'cache', 'files', 'cluster', 'nodes', 'terminal'] as const;

export interface CliCommandSpec {
  readonly section: (typeof COMMAND_SECTIONS)[number];
  readonly aliases?: readonly string[];
  /** Names of this command in other tools. Typing one does not run the command, but suggests it. */
  readonly synonyms?: readonly string[];
  readonly arguments: readonly ArgumentSpec[];
  readonly flags: readonly FlagSpec[];
  /** True if a Raft group serves the command, so that `--fence` can guard it. */
  readonly supportsFence?: true;
  /** The TUI runs the command itself. Everywhere else, `run` rejects it. */
  readonly isScreenOnly?: true;
  readonly effect: CommandEffect;
  readonly returns: string;
  /** Returns the values that `--raw` prints; null if they are already printed. Without it, `--raw` is rejected. */
  rawValues?(result: unknown, flags: Readonly<Record<string, unknown>>): readonly unknown[] | null;
  /** Help text for the condition under which the exit code is 1 even though the command succeeded. */
  readonly failsIf?: string;
  readonly help: string;
  readonly details: string;
  readonly examples: readonly string[];
  readonly tooManyArgumentsMessage?: Text;
}

type ParsedArgument<A extends ArgumentSpec> =
  | ArgumentKinds[A['kind']]
  | (A extends { readonly default: number }
      ? never
      : A extends { readonly optional: true } | { readonly replacedByFlag: unknown }
        ? undefined
        : never);

export type ParsedArguments<A extends readonly ArgumentSpec[]> = {
  readonly [Spec in A[number] as Spec['name']]: ParsedArgument<Spec>;
};

export type ParsedFlags<F extends readonly FlagSpec[]> = {
  readonly [Spec in F[number] as Spec['name']]?: ArgumentKinds[Spec['kind']];
};
