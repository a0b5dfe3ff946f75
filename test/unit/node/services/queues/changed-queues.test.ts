import assert from 'node:assert/strict';
import { ChangedQueues } from '../../../../../node/services/queues/lifecycle/changed-queues.js';

describe('the marks of changed queues', () => {
  let woken: string[];
  let marks: ChangedQueues;

  beforeEach(() => {
    woken = [];
    marks = new ChangedQueues((queue) => woken.push(queue));
  });

  it('wakes each queue once that is still marked at the end of a command', () => {
    marks.begin('own');
    for (const queue of ['own', 'other', 'served', 'own', 'other']) marks.mark(queue);
    marks.unmark('served');
    marks.end();
    assert.deepEqual(woken, ['own', 'other']);
  });

  it('starts a command without marks, even after transitions outside a command', () => {
    marks.begin('own');
    for (const queue of ['own', 'other']) marks.mark(queue);
    marks.end();
    for (const queue of ['own', 'other']) marks.mark(queue);
    marks.begin('own');
    assert.deepEqual([marks.has('own'), marks.has('other')], [false, false]);
  });
});
