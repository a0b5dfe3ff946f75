/** Faults that make a minority of the nodes slow for long enough to be judged, and drains by the operator. */
import { type FaultContext, type FaultInjector, noCleanup, pickNode } from './fault-context.js';

const EPISODE_MS_MIN = 25_000;
const EPISODE_MS_MAX = 70_000;
/** The minimum retransmission timeout of TCP, which doubles with each further loss of a packet. */
const RETRANSMISSION_MS = 200;

export const SLOW_MINORITY_FAULTS = {
  'distant minority': (context) => {
    const delay_ms = context.dice.between(50, 250);
    return impairMinority(context, (id) => delayPackets(context, id, () => delay_ms));
  },

  'lossy minority': (context) => {
    const { dice } = context;
    const loss = dice.between(0.05, 0.25);
    const drawDelay = () => {
      let losses = 0;
      while (dice.happens(loss)) losses++;
      return RETRANSMISSION_MS * (2 ** losses - 1);
    };
    return impairMinority(context, (id) => delayPackets(context, id, drawDelay));
  },

  'stalling minority': (context) => {
    const { cluster, dice } = context;
    const stall = (id: string) => {
      cluster.pause(id);
      return () => cluster.resume(id);
    };
    return impairMinority(context, (id) => alternate(context, () => stall(id), dice.between(200, 900), 50));
  },

  'flapping minority': (context) => {
    const { dice } = context;
    const slowDown = (id: string) => delayPackets(context, id, () => 100);
    return impairMinority(context, (id) =>
      alternate(context, () => slowDown(id), dice.between(2000, 20_000), dice.between(1000, 15_000)),
    );
  },

  'minority with a wrong MTU': (context) => {
    const { cluster, dice } = context;
    const mtu = dice.pick([576, 1400, 8950]);
    const limitPackets = (id: string, bytes: number) => {
      for (const other of [...cluster.ids, ...context.clients()].filter((name) => name !== id)) {
        cluster.network.limitPacketSize(id, other, bytes);
        cluster.network.limitPacketSize(other, id, bytes);
      }
    };
    return impairMinority(context, (id) => {
      cluster.note(`the links of ${id} lose packets above ${mtu} bytes`);
      limitPackets(id, mtu);
      return () => limitPackets(id, Number.POSITIVE_INFINITY);
    });
  },
} satisfies Record<string, FaultInjector>;

export const SLOW_NODE_FAULTS = {
  ...SLOW_MINORITY_FAULTS,

  drain: (context) => {
    const id = pickNode(context);
    context.sendOperatorRequest('member.drain', [id, true]);
    context.after(context.dice.between(2000, 40_000), () => context.sendOperatorRequest('member.drain', [id, false]));
    return noCleanup;
  },

  // The slow or drained nodes may then be needed for a majority.
  'death of a fast node': ({ cluster, config, dice }) => {
    const isFast = (id: string) => !config.slowNodes?.includes(id) && cluster.map?.avoidanceOf(id) === undefined;
    const [first, ...others] = cluster.ids.filter(isFast);
    if (first === undefined) return noCleanup;
    const id = dice.pick([first, ...others]);
    if (cluster.ids.some((other) => cluster.map?.avoidanceOf(other))) cluster.count('death beside an avoided node');
    if (dice.happens(0.5)) cluster.kill(id);
    else cluster.cutPower(id);
    return () => cluster.start(id);
  },
} satisfies Record<string, FaultInjector>;

function impairMinority({ config, dice, after }: FaultContext, impair: (id: string) => () => void): () => void {
  for (const id of config.slowNodes ?? []) after(dice.between(EPISODE_MS_MIN, EPISODE_MS_MAX), impair(id));
  return noCleanup;
}

function delayPackets({ cluster }: FaultContext, id: string, drawDelay: () => number): () => void {
  cluster.note(`the links of ${id} are slow`);
  cluster.network.delayPackets(id, drawDelay);
  return () => cluster.network.delayPackets(id, null);
}

/** Repeats an impairment of `on_ms` with breaks of `off_ms`, until the returned function is called. */
function alternate({ after }: FaultContext, impair: () => () => void, on_ms: number, off_ms: number): () => void {
  let isOver = false;
  const begin = () => {
    if (isOver) return;
    after(on_ms, impair());
    after(on_ms + off_ms, begin);
  };
  begin();
  return () => {
    isOver = true;
  };
}
