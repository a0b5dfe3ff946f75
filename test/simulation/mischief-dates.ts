/** Faults of clocks, and stops that are long by the calendar. */
import { type Mischief, node, nothing, type Stage } from './stage.js';
import type { Dice } from './swarm.js';

const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;
/** One node is started up to this much later than the others, ms: longer than they wait for its clock. */
const LATE_MS_MAX = 15_000;

/** The largest error of a skewed clock, ms. Larger errors are left to the fault 'wrong clock'. */
export const SKEW_MS_MAX = 60_000;

/** Draws an error of some seconds, in either direction, ms. */
export function drawSkew(dice: Dice): number {
  return dice.one([-1, 1]) * (2000 + dice.chance() * (SKEW_MS_MAX - 2000));
}

/** Faults for seeds in which one clock is wrong by seconds: too little to be obvious, and too much to be harmless. */
export const SKEW_MISCHIEF = {
  'clock wrong by seconds': ({ cluster, swarm, dice }) => {
    const machine = cluster.machine(swarm.astray);
    machine.wrong_ms = drawSkew(dice);
    cluster.note(`the clock of ${swarm.astray} is off by ${machine.wrong_ms.toFixed(0)} ms`);
    return nothing;
  },

  // Until the last node is back, the others can have no majority of right clocks.
  'restart of all, one late': (stage) => {
    for (const id of stage.cluster.ids) stage.cluster.kill(id);
    return () => startAgain(stage);
  },
} satisfies Record<string, Mischief>;

export const DATE_MISCHIEF = {
  'wrong clock': ({ cluster, swarm, dice }) => {
    const { astray } = swarm;
    if (astray === '') return nothing;
    const machine = cluster.machine(astray);
    machine.wrong_ms = dice.one([0, YEAR_MS, -YEAR_MS, HOUR_MS, -HOUR_MS, 60_000 * dice.chance()]);
    cluster.note(`the clock of ${astray} is off by ${machine.wrong_ms.toFixed(0)} ms`);
    return nothing;
  },

  'power cut of all, for hours': (stage) => {
    const { cluster } = stage;
    for (const id of cluster.ids) cluster.cutPower(id);
    cluster.leap(hours(stage));
    return () => startAgain(stage);
  },

  'stop of all, for hours': (stage) => {
    const { cluster } = stage;
    const ms = hours(stage);
    let isOver = false;
    const ended = () => {
      if (isOver || cluster.ids.some((id) => cluster.isUp(id))) return;
      isOver = true;
      cluster.leap(ms);
    };
    for (const id of cluster.ids) cluster.stop(id, ended);
    return () => {
      isOver = true;
      startAgain(stage);
    };
  },
} satisfies Record<string, Mischief>;

/** Starts all nodes again, one of them later than the others. */
function startAgain(stage: Stage): void {
  const { cluster, dice, after } = stage;
  const late = node(stage);
  cluster.start(...cluster.ids.filter((id) => id !== late));
  after(dice.between(0, LATE_MS_MAX), () => cluster.start(late));
}

function hours({ dice }: Stage): number {
  return Math.floor(dice.between(10_000, 12 * HOUR_MS));
}
