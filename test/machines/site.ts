/** The machines of one scenario, and the manual's commands for building a cluster from them. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { DIST, Machine, makeSwitch } from './machine.js';

export const NODE = join(DIST, 'node/main.js');
export const TERMINAL = join(DIST, 'tui/main.js');
const SETTLE_MS_MAX = 120_000;

export const print = (text: string) => void process.stdout.write(`${text}\n`);

export function need(holds: boolean, what: string): void {
  if (!holds) throw new Error(`check failed: ${what}`);
  print(`✓ ${what}`);
}

/** The invitation in the output of `setup` or `invite`. */
export function invitationIn(text: string): string {
  const found = /echo (\S+) \| sudo concord-node setup/.exec(text)?.[1];
  if (found === undefined) throw new Error(`no invitation in ${text}`);
  return found;
}

/** `sudo concord ...` on a machine that has a node. */
export function concordOn(machine: Machine, ...words: string[]): Promise<string> {
  return machine.run([TERMINAL, ...words]);
}

/** Sets `machine` up as a new member of the cluster that `member` belongs to. */
export async function addNode(machine: Machine, member: Machine, flags: readonly string[] = []): Promise<void> {
  const invitation = invitationIn(await concordOn(member, 'invite'));
  await machine.until([NODE, 'setup', ...flags], /is a member/, `${invitation}\n`);
}

/** Repeats a command until it succeeds and its output matches. */
export async function awaitOutput(machine: Machine, words: readonly string[], expected: RegExp): Promise<void> {
  const deadline = performance.now() + SETTLE_MS_MAX;
  for (;;) {
    const output = await concordOn(machine, ...words).catch((error: Error) => error);
    const found = typeof output === 'string' ? expected.exec(output) : null;
    if (found !== null) return print(`✓ ${words.join(' ')}: ${found[0].trim()}`);
    if (performance.now() > deadline) throw new Error(`${words.join(' ')} never printed ${expected}: ${output}`);
    await sleep(1000);
  }
}

export class Site {
  readonly #folder = mkdtempSync(join(tmpdir(), 'concord-machines-'));
  readonly #removeSwitch = makeSwitch();
  readonly #machines: Machine[] = [];
  #removal: Promise<void> | undefined;

  addMachine(): Machine {
    const machine = new Machine(this.#machines.length + 1, this.#folder);
    this.#machines.push(machine);
    return machine;
  }

  remove(): Promise<void> {
    this.#removal ??= this.#removeAll();
    return this.#removal;
  }

  async #removeAll(): Promise<void> {
    for (const machine of this.#machines) await machine.remove();
    this.#removeSwitch();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
