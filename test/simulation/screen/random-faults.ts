/** Chooses the faults and repairs of a screen scenario. They accumulate, and at least one node keeps running. */
import type { SimulatedCluster } from '../cluster.js';
import { runningNodes } from './ground-truth.js';

/** Applies one change, and returns its description. */
export function applyRandomChange(cluster: SimulatedCluster): string {
  const { network } = cluster;
  const remaining = cluster.ids;
  const shuffled = cluster.ids.flatMap(() => remaining.splice(cluster.randomBelow(remaining.length), 1));
  const running = shuffled.filter((id) => runningNodes(cluster).includes(id));
  const absent = shuffled.filter((id) => !running.includes(id));
  const [victim = ''] = running;
  const size = 1 + cluster.randomBelow(shuffled.length - 1);

  const cut = (from: string[], to: string[], isOneWay: boolean) => () => {
    for (const a of from)
      for (const b of to) {
        network.block(a, b);
        if (!isOneWay) network.block(b, a);
      }
    return `cut ${from.toSorted().join(' ')} ${isOneWay ? '>' : '|'} ${to.toSorted().join(' ')}`;
  };
  const control = (action: 'kill' | 'pause' | 'start' | 'resume', id: string) => () => {
    cluster[action](id);
    return `${action} ${id}`;
  };
  const revivals = absent.map((id) => control(cluster.isUp(id) ? 'resume' : 'start', id));
  const heal = () => {
    cluster.heal();
    return 'heal';
  };
  const repairAll = () => [heal, ...revivals].map((repair) => repair()).join(', ');

  const faults = [
    ...[false, true].flatMap((isOneWay) => [
      cut(shuffled.slice(0, size), shuffled.slice(size), isOneWay),
      cut(shuffled.slice(0, 1), shuffled.slice(1, 2), isOneWay),
    ]),
    ...(running.length > 1 ? [control('kill', victim), control('pause', victim)] : []),
  ];
  const repairs = [...revivals, ...(network.isUnimpaired ? [] : [heal])];
  const changes = repairs.length > 0 && cluster.randomBelow(2) === 0 ? [...repairs, repairAll] : faults;
  return (changes[cluster.randomBelow(changes.length)] ?? heal)();
}
