/** Types the commands of the README's section "Watch a failover" into the TUI, on a new cluster of real nodes. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { projectRoot } from '../mutations/project-files.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';
import type { Size } from './screen.js';

/** The narrowest terminal in which the TUI draws frames, so that the README shows the text at its full size. */
export const TOUR_SIZE: Size = { columns: 110, rows: 36 };
export const FAILOVER_COMMAND = 'kill leader';
/** The commands that have no response, and the text that each of them displays. */
const TEXT_BY_VIEW_COMMAND: Readonly<Record<string, string>> = { tail: '╭─ n1: group', 'panel raft': '╭─ Raft' };

export interface Leader {
  readonly node: string;
  readonly term: number;
}

/** Returns the first column of the section's table. @throws Error if the commands include no failover */
export function readTourCommands(): string[] {
  const readme = readFileSync(join(projectRoot(), 'README.md'), 'utf8');
  const section = readme.split(/^## /m).find((text) => text.startsWith('Watch a failover\n')) ?? '';
  const commands = [...section.matchAll(/^\| `(.+?)` \|/gm)].map(([, command = '']) => command);
  if (!commands.includes(FAILOVER_COMMAND))
    throw new Error(`README.md must have \`${FAILOVER_COMMAND}\` in the table under "Watch a failover"`);
  return commands;
}

export class Tour implements AsyncDisposable {
  readonly terminal = new PseudoTerminal(join(projectRoot(), 'dist/tui/main.js'), ['--temp'], TOUR_SIZE);
  /** The leaders on the node cards before and after the failover. Null until the failover is complete. */
  failover: { readonly before: Leader; readonly after: Leader } | null = null;

  async waitUntilReady(): Promise<void> {
    await this.terminal.waitForText('✓ AVAILABLE');
    await this.#waitForLeader('a leader');
  }

  /**
   * Types a command, waits for its effect on the screen, and returns the first line of its response, if it has one.
   * @throws Error if the command fails, or if no other node takes over in a higher term after the leader is killed
   */
  async run(command: string, keystroke_ms = 0): Promise<string> {
    for (const character of command) {
      this.terminal.sendKeys(character);
      await sleep(keystroke_ms);
    }
    await this.terminal.waitForText(`› ${command}`);
    const before = await this.#waitForLeader('a leader');
    this.terminal.sendKeys('\r');
    const displayed = TEXT_BY_VIEW_COMMAND[command];
    if (displayed !== undefined) return this.terminal.waitForText(displayed).then(() => '');

    const response = await this.#waitFor(`the response to ${command}`, (rows) => findResponse(rows, command));
    if (!response.startsWith('✓')) throw new Error(`${command} failed:\n${this.terminal.text()}`);
    if (command === FAILOVER_COMMAND) {
      const isSuccessor = ({ node, term }: Leader) => node !== before.node && term > before.term;
      const description = `a leader other than ${before.node}, in a term above ${before.term}`;
      this.failover = { before, after: await this.#waitForLeader(description, isSuccessor) };
    }
    return response;
  }

  /** The temporary nodes stop when the TUI's process ends. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.terminal.close();
  }

  #waitForLeader(description: string, isExpected = (_: Leader) => true): Promise<Leader> {
    return this.#waitFor(description, (rows) => findLeaders(rows).find(isExpected));
  }

  async #waitFor<T>(description: string, find: (rows: readonly string[]) => T | undefined): Promise<T> {
    let found: T | undefined;
    await this.terminal.until(description, (terminal) => {
      found = find(terminal.rows());
      return found !== undefined;
    });
    return found as T;
  }
}

/** Reads the node cards that are titled as leader. */
function findLeaders(rows: readonly string[]): Leader[] {
  return rows.flatMap((row, top) =>
    [...row.matchAll(/╭─ (n\d) ★ LEADER.*?╮/g)].flatMap(({ 0: title, 1: node = '', index }) => {
      const card = rows.slice(top + 1).map((below) => below.slice(index, index + title.length));
      const term = /^[^╰]*?term (\d+)/.exec(card.join('\n'))?.[1];
      return term ? [{ node, term: Number(term) }] : [];
    }),
  );
}

/** Returns the result line below the echo of `command`, without the responding node and the latency. */
function findResponse(rows: readonly string[], command: string): string | undefined {
  const echo = rows.findIndex((row) => row.startsWith(`│ › ${command} `));
  return echo < 0 ? undefined : /^│ +([✓✗?] .*?)(?: {2}| │$)/m.exec(rows.slice(echo + 1).join('\n'))?.[1];
}
