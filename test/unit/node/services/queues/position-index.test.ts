/** Compares `PositionIndex` with a sorted array for each queue. */
import { deepStrictEqual } from 'node:assert';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import {
  comparePositions,
  type JobPosition,
  PositionIndex,
} from '../../../../../node/services/queues/order/position-index.js';
import { RandomChoices } from '../../../../differential/random-choices.js';

const STEPS = 1500;
const ANCHORS: Readonly<Record<string, (step: number, random: RandomChoices) => number>> = {
  ascending: (step) => step,
  descending: (step) => STEPS - step,
  random: (_, random) => random.below(20),
};

describe('PositionIndex', () => {
  for (const [order, anchorAt] of Object.entries(ANCHORS))
    it(`matches a sorted array while blocks split and empty, for positions in ${order} order`, () => {
      const random = new RandomChoices(1);
      const tables = new Tables();
      const index = new PositionIndex(tables);
      const models = ['a', 'ab'].map((queue) => ({ queue, sorted: [] as JobPosition[] }));
      for (let step = 1; step < STEPS; step++) {
        const { queue, sorted } = random.pick(models);
        const position: JobPosition = [random.below(2), anchorAt(step, random), random.below(2), step];
        if (random.chance(step < STEPS / 2 ? 0.9 : 0.15)) {
          index.add(queue, position);
          sorted.push(position);
          sorted.sort(comparePositions);
        } else
          for (const removed of sorted.splice(random.pick([0, -1, sorted.length >> 1]), 1))
            index.delete(queue, removed);
        deepStrictEqual(index.first(queue), sorted[0]);
        if (step % 5 !== 0) continue;
        const [from, to] = [position, random.pick([position, ...sorted])].sort(comparePositions) as [
          JobPosition,
          JobPosition,
        ];
        const below = (bound: JobPosition) => sorted.filter((other) => comparePositions(other, bound) < 0);
        deepStrictEqual(index.count(queue, from, to), below(to).length - below(from).length);
        deepStrictEqual([...index.scan(queue, to, true)], below(to).reverse());
        deepStrictEqual(
          [...index.scan(queue, from, false)],
          sorted.filter((other) => comparePositions(other, from) > 0),
        );
      }
      for (const { queue, sorted } of models) for (const position of sorted) index.delete(queue, position);
      deepStrictEqual([...tables.rows()], []);
    });
});
