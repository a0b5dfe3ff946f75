/** The simulated machines of one scenario, and helpers that build a cluster on them with the manual's commands. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { print } from '../support/report.js';
import { createSwitch, DIST_DIRECTORY, NETWORK_PREFIX, SimulatedMachine } from './machine.js';

export const NODE_SCRIPT = join(DIST_DIRECTORY, 'node/main.js');
export const CLI_SCRIPT = join(DIST_DIRECTORY, 'tui/main.js');
const OUTPUT_TIMEOUT_MS = 120_000;

/** Extracts the invitation from the output of `setup` or `invite`. */
export function parseInvitation(text: string): string {
  const invitation = /echo (\S+) \| sudo concord-node setup/.exec(text)?.[1];
  if (invitation === undefined) throw new Error(`no invitation in ${text}`);
  return invitation;
}

/** Runs `sudo concord ...` on a machine that has a node, and returns the output. */
export function runConcord(machine: SimulatedMachine, ...args: string[]): Promise<string> {
  return machine.run([CLI_SCRIPT, ...args]);
}

/** Sets `machine` up as a new member of the cluster that `member` belongs to. */
export async function addNode(
  machine: SimulatedMachine,
  member: SimulatedMachine,
  flags: readonly string[] = [],
): Promise<void> {
  const invitation = parseInvitation(await runConcord(member, 'invite'));
  await machine.startAndAwaitOutput([NODE_SCRIPT, 'setup', ...flags], /is a member/, `${invitation}\n`);
}

/** Retries a `concord` command until it succeeds and its output matches `expected`. */
export async function awaitOutput(machine: SimulatedMachine, args: readonly string[], expected: RegExp): Promise<void> {
  const deadline = performance.now() + OUTPUT_TIMEOUT_MS;
  for (;;) {
    const output = await runConcord(machine, ...args).catch((error: Error) => error);
    const match = typeof output === 'string' ? expected.exec(output) : null;
    if (match !== null) return print(`✓ ${args.join(' ')}: ${match[0].trim()}`);
    if (performance.now() > deadline) throw new Error(`${args.join(' ')} never printed ${expected}: ${output}`);
    await sleep(1000);
  }
}

export class SimulatedSite {
  readonly #directory = mkdtempSync(join(tmpdir(), 'concord-machines-'));
  readonly #removeSwitch = createSwitch();
  readonly #machines: SimulatedMachine[] = [];
  readonly #networkPrefix: string;
  #removal: Promise<void> | undefined;

  constructor(networkPrefix = NETWORK_PREFIX) {
    this.#networkPrefix = networkPrefix;
  }

  addMachine(): SimulatedMachine {
    const machine = new SimulatedMachine(this.#machines.length + 1, this.#directory, this.#networkPrefix);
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
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
