/** `guests`: clients that come, do a little, leave nothing behind and go, for as long as one likes. What nodes take meanwhile has to stay what it was. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../protocol/client/index.js';
import { TestCluster } from '../integration/cluster.js';
import { counted, MIB, mib, percentile, spread } from './figures.js';
import type { Finding } from './finding.js';
import { Peaks } from './memory.js';

export interface GuestsPlan {
  readonly minutes: number;
  readonly commands_per_s: number;
  readonly memory_budget: number;
}

export const GUESTS: GuestsPlan = { minutes: 30, commands_per_s: 1000, memory_budget: 256 * MIB };

/** Memory that a node may take beside its budget, as configs/README.md has it. */
const BESIDE_BYTES = 100 * MIB;
/** By how much the last third of a run may be above the second: in the first, everything is filled. */
const GROWTH_MAX = 1.1;
/** Messages and locks of one guest. */
const EACH = 10;
/** What a guest asks for: two commands for each message and lock, and its session, which begins and ends. */
const GUEST_COMMANDS = 4 * EACH + 2;
const GUESTS_MAX = 100;
const TIMEOUT_MS = 60_000;

/** A minute of it. */
interface Minute {
  readonly memory: number;
  readonly disk: number;
  /** Of enqueues, ms. */
  readonly times: readonly number[];
  readonly guests: number;
}

/** Goes through it and tells how it goes on. */
export async function runGuests(plan: GuestsPlan, tell: (line: string) => void): Promise<Minute[]> {
  const flags = ['--memory-budget', `${plan.memory_budget}`, '--segment-bytes', `${16 * MIB}`];
  await using cluster = await TestCluster.make({ election_ms: null, name: 'guests', shards: 32, flags });
  using memory = Peaks.ofMemory(cluster);
  using disk = Peaks.ofDisk(cluster);
  await cluster.start();
  await cluster.leader('c');
  const minutes: Minute[] = [];
  const begun = performance.now();
  const minuteOf = () => Math.floor((performance.now() - begun) / 60_000);
  let come = 0;
  let failure: unknown;
  const here = new Set<Promise<void>>();
  while (minutes.length < plan.minutes && failure === undefined) {
    const minute = minutes.length;
    const before = come;
    const times: number[] = [];
    memory.clear();
    disk.clear();
    while (minuteOf() === minute && failure === undefined) {
      const due = ((performance.now() - begun) / 1000) * (plan.commands_per_s / GUEST_COMMANDS);
      // What was late is not made up for: the load is to be steady.
      if (come >= due || here.size >= GUESTS_MAX) {
        await sleep(5);
        continue;
      }
      const guest = visit(cluster.addresses, ++come, times).catch((error: unknown) => {
        failure = error;
      });
      here.add(guest);
      void guest.then(() => here.delete(guest));
    }
    minutes.push({ memory: memory.greatest, disk: disk.greatest, times, guests: come - before });
    const rate = ((come - before) * GUEST_COMMANDS) / 60;
    tell(
      `minute ${minute + 1}: ${counted(rate)} commands/s; RssAnon ${memory}; disk ${disk}; enqueue ${spread(times)}`,
    );
  }
  await Promise.all(here);
  if (failure !== undefined) throw failure;
  return minutes;
}

/** One guest, from its connection to its end. */
async function visit(nodes: readonly string[], number: number, times: number[]): Promise<void> {
  const client = await connect({ nodes: [...nodes], clientId: `guest-${number}`, cluster: 'guests' });
  const options = { timeout_ms: TIMEOUT_MS };
  try {
    const queue = client.queue<number>(`jobs-${number}`);
    for (let i = 0; i < EACH; i++) {
      const asked = performance.now();
      await queue.enqueue(i, options);
      times.push(performance.now() - asked);
      const lock = await client.lock(`lock-${number}-${i}`).acquire(options);
      const message = await queue.dequeue(options);
      if (message?.body !== i) throw new Error(`guest ${number} dequeued ${message?.body}, expected ${i}`);
      await lock.release();
    }
  } finally {
    await client.close();
  }
}

export function guestsFindings({ memory_budget, commands_per_s }: GuestsPlan, minutes: readonly Minute[]): Finding[] {
  const third = Math.max(1, Math.floor(minutes.length / 3));
  const last = minutes.slice(-third);
  const second = minutes.slice(-2 * third, -third);
  const most = (some: readonly Minute[], of: (minute: Minute) => number) => Math.max(...some.map(of));
  const flat = (what: string, of: (minute: Minute) => number, told: (value: number) => string): Finding => {
    const [before, after] = [most(second, of), most(last, of)];
    return {
      asked: `${what} does not grow from the second third of the run to the last`,
      found: `${told(before)}, then ${told(after)}`,
      kept: after <= before * GROWTH_MAX,
    };
  };
  const memory = most(minutes, (minute) => minute.memory);
  const rate = (minutes.reduce((sum, { guests }) => sum + guests, 0) * GUEST_COMMANDS) / (minutes.length * 60);
  return [
    {
      asked: `node memory stays under ${mib(memory_budget + BESIDE_BYTES)} at ${counted(commands_per_s)} commands/s`,
      found: `peak ${mib(memory)} at ${counted(rate)} commands/s for ${minutes.length} min`,
      kept: memory > 0 && memory < memory_budget + BESIDE_BYTES,
    },
    flat('memory', (minute) => minute.memory, mib),
    flat('disk use', (minute) => minute.disk, mib),
    flat(
      'median enqueue latency',
      (minute) => percentile(minute.times, 50),
      (ms) => `${ms.toFixed(1)} ms`,
    ),
  ];
}
