/** The row of a word has everything about it: how it is typed, what it does, and how its answer is shown. */
import type { DeliveryReceipt } from '../../protocol/delivery.js';
import type { ArgumentSpec, CommandSpec, FlagSpec, ParsedArguments, ParsedFlags } from '../grammar/word.js';
import type { CommandCall, CommandOutcome } from '../session/call.js';

/**
 * How the result is shown as text: `value` as it is; `record` as one line of fields, or a table of several results; `rows` as a table; `text` by its key
 * `text`, if it has one. Any other form is made by a function, and `is` describes it in a few words.
 */
export type ResultFormat<R = unknown> =
  | 'value'
  | 'record'
  | 'rows'
  | 'text'
  | { readonly description: string; text(result: R): string };

/** A command of a word with these arguments and flags. */
interface CommandInput<A extends readonly ArgumentSpec[], F extends readonly FlagSpec[]> {
  readonly arguments: ParsedArguments<A>;
  readonly flags: ParsedFlags<F>;
}

/** A row. Its functions get the arguments and flags that it declares. `R` is the type of the result of `run`: functions that take a result stand below it. */
export interface CommandDefinition<A extends readonly ArgumentSpec[], F extends readonly FlagSpec[], R = unknown>
  extends CommandSpec {
  readonly arguments: A;
  readonly flags: F;
  readonly format: ResultFormat<NoInfer<R>>;
  /** As `Word` says, with the types of this row. */
  rawValues?(result: NoInfer<R>, flags: ParsedFlags<F>): readonly unknown[] | null;
  run(command: CommandInput<A, F>, call: CommandCall): Promise<CommandOutcome<R>>;
  /** The sentence on the screen when the command went well. Commands to type stand in backquotes. '' when the result speaks for itself. */
  successText?(result: NonNullable<R>, command: CommandInput<A, F>, node: string | null): string;
  /** The sentence when nothing was found. */
  notFoundText?(command: CommandInput<A, F>): string;
  /** The screen shows the rows of the result below the sentence. */
  readonly showsRows?: true;
  /** What the screen shows in place of the result. */
  screenResult?(result: NonNullable<R>): unknown;
  /** The command may wait. When it is given up, what it was granted meanwhile is given back, so it has had no effect. */
  readonly canBlock?: true;
  /** True if the command writes a binary stream to standard output. Its reply then goes to standard error. */
  ownsOutput?(command: CommandInput<A, F>): boolean;
  /** True when the command takes its result out of a queue, so that nobody else has it any more. */
  isOnlyCopy?(flags: ParsedFlags<F>): boolean;
  /** Receipts of the messages that this terminal has taken by the command, and has to settle. */
  consumedReceipts?(result: NoInfer<R>): readonly string[];
  /** The messages that the command settles. */
  settledDeliveries?(command: CommandInput<A, F>): readonly DeliveryReceipt[];
}

/** The row of any word. */
export type AnyCommandDefinition = CommandDefinition<readonly ArgumentSpec[], readonly FlagSpec[]>;

/** Returns the row unchanged: this function only gives it its types. */
export function defineCommand<const A extends readonly ArgumentSpec[], const F extends readonly FlagSpec[], R>(
  definition: CommandDefinition<A, F, R>,
): CommandDefinition<A, F> {
  return definition;
}
