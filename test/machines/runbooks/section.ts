/** The code blocks under one heading of the manual, which a procedure runs in order. */

import { verify } from '../../support/report.js';
import type { SimulatedMachine } from '../machine.js';
import { type PrintedCommand, parseCommands } from './code-blocks.js';
import type { Operator } from './operator.js';

export type Procedure = (operator: Operator, section: Section) => Promise<void>;

export interface Runbook {
  /** The page's name in node/docs, without `.md`. */
  readonly page: string;
  /** Creates the cluster that the page assumes. */
  readonly prepare?: (operator: Operator) => Promise<void>;
  /** For each heading, the procedure that runs its blocks, takes the steps that its text describes, and checks data. */
  readonly procedures: Readonly<Record<string, Procedure>>;
  /** The exact text of each block that no procedure runs, so that a change needs a new decision. */
  readonly notRun?: readonly { readonly text: string; readonly reason: string }[];
}

export class Section {
  readonly #operator: Operator;
  readonly #commands: readonly PrintedCommand[];
  #position = 0;
  /** Each command gets a new shell, so the `set` commands before it are repeated. */
  #shellOptions = '';

  constructor(operator: Operator, blocks: readonly string[]) {
    this.#operator = operator;
    this.#commands = blocks.flatMap(parseCommands);
  }

  get remaining(): string[] {
    return this.#commands.slice(this.#position).map(({ text }) => text);
  }

  /** Returns the next command, for a procedure that must start it in another way. */
  take(): PrintedCommand {
    const command = this.#commands[this.#position++];
    if (command === undefined) throw new Error('the section has fewer commands than its procedure runs');
    return command;
  }

  /** Makes the last `count` commands the next ones, to repeat them on another machine. */
  rewind(count: number): void {
    this.#position -= count;
  }

  /**
   * Runs the next `count` commands, or all that remain, and returns the last one's output. A command runs on `machine`
   * unless its prompt names another. `placeholders` gives the values of words that the reader has to replace.
   */
  async run(
    machine: SimulatedMachine,
    count = this.remaining.length,
    placeholders: Readonly<Record<string, string>> = {},
  ): Promise<string> {
    let output = '';
    for (let i = 0; i < count; i++) {
      const { machineName, text, output: printed } = this.take();
      const target = machineName === '' ? machine : this.#operator.machines.find(({ name }) => name === machineName);
      if (target === undefined) throw new Error(`the prompt of \`${text}\` names an unknown machine`);
      const command = text.replace(/\w+/g, (word) => placeholders[word] ?? word);
      output = await this.#operator.run(target, this.#shellOptions + command);
      if (text.startsWith('set ')) this.#shellOptions += `${text}; `;
      for (const line of printed) verify(toPattern(line).test(output), `the output has the line "${line}"`);
    }
    return output;
  }
}

/** The manual shortens a random value to a word such as `9tXk...Qw`. */
function toPattern(line: string): RegExp {
  const literals = line.split(/\w*\.\.\.\w*/).map((part) => part.replace(/[^\w\s]/g, '\\$&'));
  return new RegExp(`^${literals.join('\\S+')}$`, 'm');
}
