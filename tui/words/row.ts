/** The row of a word has everything about it: how it is typed, what it does, and how its answer is shown. */
import type { DeliveryReceipt } from '../../protocol/delivery.js';
import type { ArgumentSpec, CommandSpec, FlagSpec, ParsedArguments, ParsedFlags } from '../grammar/word.js';
import type { CommandCall, CommandOutcome } from '../session/call.js';

/**
 * How the result is shown as text: `value` as it is; `record` as one line of fields, or a table of several results; `rows` as a table; `text` by its key
 * `text`, if it has one. Any other form is made by a function, and `is` describes it in a few words.
 */
export type Shown<R = unknown> =
  | 'value'
  | 'record'
  | 'rows'
  | 'text'
  | { readonly is: string; text(result: R): string };

/** A command of a word with these arguments and flags. */
interface Command<A extends readonly ArgumentSpec[], F extends readonly FlagSpec[]> {
  readonly arguments: ParsedArguments<A>;
  readonly flags: ParsedFlags<F>;
}

/** A row. Its functions get the arguments and flags that it declares. `R` is the type of the result of `run`: functions that take a result stand below it. */
export interface WordRow<A extends readonly ArgumentSpec[], F extends readonly FlagSpec[], R = unknown>
  extends CommandSpec {
  readonly arguments: A;
  readonly flags: F;
  readonly shown: Shown<NoInfer<R>>;
  /** As `Word` says, with the types of this row. */
  rawValues?(result: NoInfer<R>, flags: ParsedFlags<F>): readonly unknown[] | null;
  run(command: Command<A, F>, call: CommandCall): Promise<CommandOutcome<R>>;
  /** The sentence on the screen when the command went well. Commands to type stand in backquotes. '' when the result speaks for itself. */
  said?(result: NonNullable<R>, command: Command<A, F>, node: string | null): string;
  /** The sentence when nothing was found. */
  nothing?(command: Command<A, F>): string;
  /** The screen shows the rows of the result below the sentence. */
  readonly listed?: true;
  /** What the screen shows in place of the result. */
  screen?(result: NonNullable<R>): unknown;
  /** The command may wait. When it is given up, what it was granted meanwhile is given back, so it has had no effect. */
  readonly waits?: true;
  /** True if the command writes a binary stream to standard output. Its reply then goes to standard error. */
  ownsOutput?(command: Command<A, F>): boolean;
  /** True when the command takes its result out of a queue, so that nobody else has it any more. */
  isOnlyCopy?(flags: ParsedFlags<F>): boolean;
  /** Receipts of the messages that this terminal has taken by the command, and has to settle. */
  taken?(result: NoInfer<R>): readonly string[];
  /** The messages that the command settles. */
  settled?(command: Command<A, F>): readonly DeliveryReceipt[];
}

/** The row of any word. */
export type AnyRow = WordRow<readonly ArgumentSpec[], readonly FlagSpec[]>;

/** Returns the row unchanged: this function only gives it its types. */
export function row<const A extends readonly ArgumentSpec[], const F extends readonly FlagSpec[], R>(
  word: WordRow<A, F, R>,
): WordRow<A, F> {
  return word;
}
