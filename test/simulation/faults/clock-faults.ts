/** Faults that set a wall clock wrong, stop the whole cluster for hours of wall-clock time, or skip time. */

import { ConcordError } from '../../../protocol/errors.js';
import { advanceSimulatedTime } from '../cluster/advance.js';
import type { Dice } from '../seeds/seed-config.js';
import { type FaultContext, type FaultInjector, noCleanup, pickNode } from './fault-context.js';

const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;
/**
 * Maximum delay before the last node restarts after a full outage. Longer than the other nodes wait for that node's
 * clock reading.
 */
const RESTART_DELAY_MS_MAX = 15_000;

/** Maximum error of a slightly skewed wall clock. The fault 'wrong clock' injects larger errors. */
export const SKEW_MS_MAX = 60_000;

/** Returns a random clock error of 2 to 60 seconds in either direction, in ms. */
export function drawSkew(dice: Dice): number {
  return dice.pick([-1, 1]) * (2000 + dice.fraction() * (SKEW_MS_MAX - 2000));
}

/** Faults for seeds in which one clock is wrong by seconds: too little to be obvious, and too much to be harmless. */
export const SKEW_FAULTS = {
  'clock wrong by seconds': ({ cluster, config, dice }) => {
    const machine = cluster.machine(config.astray);
    machine.clockError_ms = drawSkew(dice);
    cluster.note(`the clock of ${config.astray} is off by ${machine.clockError_ms.toFixed(0)} ms`);
    return noCleanup;
  },

  // Until the last node has restarted, the running nodes may lack a majority of accurate clocks.
  'restart of all, one late': (context) => {
    for (const id of context.cluster.ids) context.cluster.kill(id);
    return () => restartAll(context);
  },
} satisfies Record<string, FaultInjector>;

export const WALL_CLOCK_FAULTS = {
  'wrong clock': ({ cluster, config, dice }) => {
    const { astray: wrongClockNode } = config;
    if (wrongClockNode === '') return noCleanup;
    const machine = cluster.machine(wrongClockNode);
    machine.clockError_ms = dice.pick([0, YEAR_MS, -YEAR_MS, HOUR_MS, -HOUR_MS, 60_000 * dice.fraction()]);
    cluster.note(`the clock of ${wrongClockNode} is off by ${machine.clockError_ms.toFixed(0)} ms`);
    return noCleanup;
  },

  'power cut of all, for hours': (context) => {
    const { cluster } = context;
    for (const id of cluster.ids) cluster.cutPower(id);
    cluster.skipWallTime(drawOutageMs(context));
    return () => restartAll(context);
  },

  'stop of all, for hours': (context) => {
    const { cluster } = context;
    const ms = drawOutageMs(context);
    let isOver = false;
    const onStopped = () => {
      if (isOver || cluster.ids.some((id) => cluster.isUp(id))) return;
      isOver = true;
      cluster.skipWallTime(ms);
    };
    for (const id of cluster.ids) cluster.stop(id, onStopped);
    return () => {
      isOver = true;
      restartAll(context);
    };
  },
} satisfies Record<string, FaultInjector>;

/** Only a temporary cluster skips time, so no seed draws this fault. A run must schedule it. */
export const SKIP_FAULTS = {
  'time skipped': (context) => {
    const { cluster } = context;
    advanceSimulatedTime(cluster, drawOutageMs(context)).catch((error) => {
      // Other faults can make the skip time out.
      if (!(error instanceof ConcordError)) cluster.fail(error);
    });
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;

/** Restarts all nodes, one of them after a random delay. */
function restartAll(context: FaultContext): void {
  const { cluster, dice, after } = context;
  const lateNode = pickNode(context);
  cluster.start(...cluster.ids.filter((id) => id !== lateNode));
  after(dice.between(0, RESTART_DELAY_MS_MAX), () => cluster.start(lateNode));
}

function drawOutageMs({ dice }: FaultContext): number {
  return Math.floor(dice.between(10_000, 12 * HOUR_MS));
}
