/**
 * Text that suggests commands. The commands are separate values until the text is rendered for the place where the user
 * reads it. No finished text is searched for them, so a name or a body can never be mistaken for one.
 */
import { ConcordError, type ErrorCode, type ErrorDetails } from '../../protocol/errors.js';
import { splitRemedy } from '../../protocol/wire/released-texts.js';

export interface Suggestion {
  /** The command without the name of the program. */
  readonly command: string;
  /** True if the command is in the syntax of a shell, and does not work at the prompt. */
  readonly needsShell: boolean;
}

export type Text = string | Advice;

export class Advice {
  readonly parts: readonly (string | Suggestion)[];

  constructor(parts: Advice['parts']) {
    this.parts = parts;
  }

  render(format: (suggestion: Suggestion) => string): string {
    return this.parts.map((part) => (typeof part === 'string' ? part : format(part))).join('');
  }

  /** Returns the text for the prompt of the default cluster. */
  toString(): string {
    return this.render(({ command, needsShell }) => `\`${needsShell ? 'concord ' : ''}${command}\``);
  }
}

/** Marks a command in the syntax of the prompt. Quote each name in it with `formatName`. */
export function suggest(command: string): Advice {
  return new Advice([{ command, needsShell: false }]);
}

/** Marks a command that works only in a shell. If the prompt can show the sentence, the sentence must name the shell. */
export function suggestInShell(command: string): Advice {
  return new Advice([{ command, needsShell: true }]);
}

/** The tag of a template that keeps the suggestions in its values. A plain template turns them into text. */
export function advice(literals: TemplateStringsArray, ...values: readonly (Text | number)[]): Advice {
  return joinText(literals.flatMap((literal, i) => [literal, values[i] ?? '']));
}

export function joinText(items: readonly (Text | number)[], separator = ''): Advice {
  return new Advice(
    items.flatMap((item) => [separator, ...(item instanceof Advice ? item.parts : [`${item}`])]).slice(1),
  );
}

/** Marks the commands in a node's remedy. `queue` is the quoted name that replaces their placeholder. */
export function markRemedy(remedy: string, queue = '<name>'): Advice {
  return joinText(
    splitRemedy(remedy).map((part, i) => (i % 2 === 0 ? part : suggest(part.replace('<name>', () => queue)))),
  );
}

/** An error whose message or hint can suggest commands. */
export class AdviceError extends ConcordError {
  readonly text: Text;
  /** Replaces the hint of the error code. */
  readonly hintText: Text | undefined;
  /** Lines that are printed below the error. */
  readonly notes: readonly string[] | undefined;

  constructor(
    code: ErrorCode,
    text: Text,
    options: { definite?: boolean; details?: ErrorDetails; hint?: Text; notes?: readonly string[] } = {},
  ) {
    super(code, String(text), options);
    this.text = text;
    this.hintText = options.hint;
    this.notes = options.notes;
  }

  override get hint(): string {
    return String(this.hintText ?? super.hint);
  }
}

export function errorTextOf(error: Error): Text {
  return error instanceof AdviceError ? error.text : error.message;
}

/** Where the user will type a suggested command. */
export interface CommandPlace {
  /** `prompt` is the TUI, line mode, or a script on standard input. */
  readonly kind: 'prompt' | 'shell';
  /** The options that select the cluster, such as `--connect prod`, as separate words. */
  readonly clusterOptions: readonly string[];
  /** True if the cluster is reached by its address, so that `concord` cannot start or stop its nodes. */
  readonly isRemote: boolean;
  readonly isReadonly: boolean;
  render(text: Text): string;
}

/** The prompt of the default cluster. `createPlace` creates the other places. */
export const DEFAULT_PLACE: CommandPlace = {
  kind: 'prompt',
  clusterOptions: [],
  isRemote: false,
  isReadonly: false,
  render: String,
};
