/** What a word of the terminal is, as data: its arguments and flags with their kinds, and the types that follow from these. */

import type { LockMode } from '../../protocol/client/types.js';
import type { DeliveryReceipt } from '../../protocol/delivery.js';
import type { Fence } from '../../protocol/fence.js';
import type { PartitionSides } from './sides.js';

/** What an argument or the value of a flag may be, and what a parsed one is in TypeScript. */
export interface ArgumentKinds {
  /** Any value: JSON, an object with unquoted keys, `hex:00ff`, or else the text itself. */
  value: unknown;
  /** A word of this table. */
  word: string;
  /** All that is left of the line: another command. Calling it runs it. */
  command: () => Promise<{ readonly result: unknown }>;
  /** The id of a node. */
  node: string;
  /** A new node: its name, or the host:port where it shall listen. */
  newcomer: string;
  /** `c`, `s0`, ... or a name that lives in one of them. */
  group: string;
  /** The name of a queue. */
  queue: string;
  /** 0 to 9. */
  priority: number;
  /** The receipt of a message, which `consume` shows. */
  receipt: DeliveryReceipt;
  /** All tokens that are left, each a receipt. */
  receipts: readonly DeliveryReceipt[];
  /** Two tokens: a queue, and a value for it. */
  message: MessageArgument;
  /** All tokens that are left, as they are. */
  texts: readonly string[];
  /** The name of a value in the cache. */
  key: string;
  /** The version of a value: 0 while there is none. */
  version: number;
  /** Where a write has to be stored before it is answered. */
  durability: 'memory' | 'quorum';
  /** The name of a lock. */
  lock: string;
  /** All tokens that are left, each the name of a lock. */
  locks: readonly string[];
  /** The name of a semaphore. */
  semaphore: string;
  /** A pattern for names, with * and ?. */
  glob: string;
  /** The mode of a lock. */
  mode: LockMode;
  /** Modes of locks, typed with commas between them. */
  modes: readonly LockMode[];
  /** lock:token */
  fence: Fence;
  /** The fencing token of a lock. */
  token: number;
  /** How many permits of a semaphore: 0 to 2^32 - 1. */
  permits: number;
  /** The id of a session. */
  session: number;
  /** Part of a metric's name, or a pattern for it. */
  metric: string;
  /** How many: 1 to 500. */
  count: number;
  /** An index of the log. */
  index: number;
  /** How long something is held, ms; typed as 200ms, 5s, 2m, 1h, 30d or 0. */
  duration: number;
  /** How long something is kept, ms; typed in the same way. It may be years. */
  span: number;
  /** How long a command waits, ms; typed in the same way. */
  wait: number;
  /** A part of a whole, typed as 10%: 0 to 100. */
  percent: number;
  /** Two sides of a cut: all tokens that are left, ids of nodes and a | between them. */
  sides: PartitionSides;
  /** A remark in a few words. */
  text: string;
  /** A file of this machine. */
  path: string;
  /** The path of a file in the cluster. */
  file: string;
  /** One of the argument's choices. */
  choice: string;
  /** A flag without a value. */
  switch: true;
}
export type ArgumentKind = keyof ArgumentKinds;

/** A message that is to be put into a queue. */
export interface MessageArgument {
  readonly queue: string;
  readonly body: unknown;
}

/** True for a kind that takes all tokens that are left. */
export function isVariadic(kind: ArgumentKind): boolean {
  return kind === 'sides' || kind === 'locks' || kind === 'receipts' || kind === 'texts';
}

/** How many tokens stand behind a flag whose value is of this kind. */
export function countValueTokens(kind: ArgumentKind): number {
  return kind === 'switch' ? 0 : kind === 'message' ? 2 : 1;
}

/** What running a command does: the worst of its word and of the choices made in it. */
export type CommandEffect = 'none' | 'reads' | 'changes' | 'destroys';

/** One of the things an argument may be told to do. */
export interface ArgumentChoice {
  readonly help: string;
  readonly effect: CommandEffect;
  /** What the next argument has to be, when this choice needs one. */
  readonly needs?: string;
}

/** An argument by its position. */
export interface ArgumentSpec {
  readonly name: string;
  readonly kind: ArgumentKind;
  readonly help: string;
  /** The argument may be left out. With a default it always has a value. */
  readonly optional?: true;
  readonly default?: number;
  /** The maximum of a `count`, if it is not the general one. */
  readonly max?: number;
  /** The effect of the command if this argument is given, where that is worse than the word's own. */
  readonly effect?: CommandEffect;
  /** This flag stands in for the argument. */
  readonly replacedByFlag?: string;
  /** What the usage shows in place of the name. */
  readonly placeholder?: string;
  /** Texts accepted besides what the kind accepts. */
  readonly keywords?: readonly string[];
  /** For the kind `choice`. */
  readonly choices?: Readonly<Record<string, ArgumentChoice>>;
}

/** A flag: `--name`, with a value unless its kind is `switch`. */
export interface FlagSpec {
  readonly name: string;
  readonly kind: ArgumentKind;
  readonly help: string;
  /** For the kind `choice`. */
  readonly choices?: Readonly<Record<string, ArgumentChoice>>;
  /** For the kind `text`: if true, the flag accepts an empty string. */
  readonly allowsEmpty?: true;
}

/** The area that a command acts on. `help` groups commands by TOPICS instead. */
export const COMMAND_SECTIONS = ['queue', 'locks', 'cache', 'files', 'cluster', 'nodes', 'terminal'] as const;

/** A row of the table of words. */
export interface CommandSpec {
  readonly section: (typeof COMMAND_SECTIONS)[number];
  /** Other spellings of the same word. */
  readonly aliases?: readonly string[];
  /** Names that other tools have for the word. Whoever types one is asked whether this word was meant. */
  readonly synonyms?: readonly string[];
  readonly arguments: readonly ArgumentSpec[];
  readonly flags: readonly FlagSpec[];
  /** A group of the cluster serves it: `--fence` can guard it. */
  readonly supportsFence?: true;
  readonly effect: CommandEffect;
  /** The shape of the result, as people read it. */
  readonly returns: string;
  /** The values in a result, which `--raw` prints and nothing else. null: the command has written them itself. Words without values do not take `--raw`. */
  rawValues?(result: unknown, flags: Readonly<Record<string, unknown>>): readonly unknown[] | null;
  /** For words that check something: when the exit code is 1 although the command succeeded. */
  readonly failsIf?: string;
  /** What the word does, in the one line that lists have for it. */
  readonly help: string;
  /** The rest of its help. */
  readonly details: string;
  readonly examples: readonly string[];
  /** The error message for more arguments than the word takes. */
  readonly tooManyMessage?: string;
  /** Appended to the error for an invalid file path, for users who meant a key. */
  readonly badPathAdvice?: string;
}

/** The type of a parsed argument; it includes undefined when the argument may be left out. */
type ParsedArgument<A extends ArgumentSpec> =
  | ArgumentKinds[A['kind']]
  | (A extends { readonly default: number }
      ? never
      : A extends { readonly optional: true } | { readonly replacedByFlag: string }
        ? undefined
        : never);

export type ParsedArguments<A extends readonly ArgumentSpec[]> = {
  readonly [Spec in A[number] as Spec['name']]: ParsedArgument<Spec>;
};

export type ParsedFlags<F extends readonly FlagSpec[]> = {
  readonly [Spec in F[number] as Spec['name']]?: ArgumentKinds[Spec['kind']];
};
