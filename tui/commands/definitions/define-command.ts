/** The definition of a CLI command: its syntax, its implementation and the display of its result. */
import type { DeliveryReceipt } from '../../../protocol/schema/receipt.js';
import type { CommandCall, CommandOutcome } from '../../connection/command-call.js';
import type { CommandPlace, Text } from '../../syntax/advice.js';
import type {
  ArgumentSpec,
  CliCommandSpec,
  FlagSpec,
  ParsedArguments,
  ParsedFlags,
} from '../../syntax/command-spec.js';

/**
 * How a result is rendered as text: `value` unchanged; `record` as one line of fields, or a table for an array; `rows`
 * as a table; `text` by its `text` field, if any. A custom format has a function and a short description.
 */
export type ResultFormat<R = unknown> =
  'value' | 'record' | 'rows' | 'text' | { readonly description: string; text(result: R, place: CommandPlace): string };

interface CommandInput<A extends readonly ArgumentSpec[], F extends readonly FlagSpec[]> {
  readonly arguments: ParsedArguments<A>;
  readonly flags: ParsedFlags<F>;
}

/** `R` is the result type of `run`. For type inference, list the callbacks that take a result after `run`. */
export interface CommandDefinition<A extends readonly ArgumentSpec[], F extends readonly FlagSpec[], R = unknown>
  extends CliCommandSpec {
  readonly arguments: A;
  readonly flags: F;
  readonly format: ResultFormat<NoInfer<R>>;
  /** The reply has bodies or values, although the command has no `rawValues`. */
  readonly returnsStoredData?: true;
  rawValues?(result: NoInfer<R>, flags: ParsedFlags<F>): readonly unknown[] | null;
  run(command: CommandInput<A, F>, call: CommandCall): Promise<CommandOutcome<R>>;
  /** Describes data that the command would destroy, for its confirmation: `3 files would lose their last copy`. */
  describeLoss?(command: CommandInput<A, F>, call: CommandCall): Promise<string | null>;
  /** The TUI's success message. '' shows only the result. */
  successText?(result: NonNullable<R>, command: CommandInput<A, F>, node: string | null): Text;
  notFoundText?(command: CommandInput<A, F>): string;
  /** If true, a shell also prints the text of `successText` or `notFoundText` instead of the result, unless it is ''. */
  readonly printsSummary?: true;
  /** If true, the TUI shows the result's rows below the success message. */
  readonly showsResultRows?: true;
  /** Returns the part of the result that text output shows, where `--json` has more. */
  plainResult?(result: NonNullable<R>): unknown;
  screenResult?(result: NonNullable<R>): unknown;
  /** Captures the MESI letters in the TUI's success message or table cells, which get the colours of their states. */
  readonly cacheStatePattern?: RegExp;
  /** The command changes only what the TUI displays or selects, so it does not wait for a running command. */
  readonly changesOnlyView?: true;
  /** If true, `run` gets all nodes of the command in `node` and `nodes`, instead of being called for each. */
  readonly takesNodesTogether?: true;
  /** The command can block. If it is cancelled, anything granted to it is released, so it has no effect. */
  readonly canBlock?: true;
  /**
   * If the command's effect ends with its session, or needs an earlier command of that session, says so and what to use
   * instead. As the only command of a process, the command then fails with this text.
   */
  describeSessionEffect?(command: CommandInput<A, F>): Text | undefined;
  /** True if the command writes a binary stream to standard output. Its reply then goes to standard error. */
  ownsOutput?(command: CommandInput<A, F>): boolean;
  /** True if the command removes its result from a queue, so that the reply is the only remaining copy. */
  isReplyOnlyCopy?(flags: ParsedFlags<F>): boolean;
  /** Returns the receipts of the messages that the command consumed and that this session must ack or nack. */
  consumedReceipts?(result: NoInfer<R>): readonly string[];
  settledDeliveries?(command: CommandInput<A, F>, result: NoInfer<R>): readonly DeliveryReceipt[];
}

export type AnyCommandDefinition = CommandDefinition<readonly ArgumentSpec[], readonly FlagSpec[]>;

/** Infers the types of a command's arguments, flags and result. `arguments` and `flags` default to empty. */
export function defineCommand<
  R,
  const A extends readonly ArgumentSpec[] = [],
  const F extends readonly FlagSpec[] = [],
>(definition: Omit<CommandDefinition<A, F, R>, 'arguments' | 'flags'> & { arguments?: A; flags?: F }) {
  return { arguments: [], flags: [], ...definition } as CommandDefinition<A, F>;
}
