/** Tests the check of redriven parents on a real shard whose redrive spends the work budget of its log entry. */
import { mock } from 'node:test';
import { expect } from 'chai';
import { encodeTickEntry } from '../../../../node/engine/log-entries.js';
import { RULES_V10 } from '../../../../node/engine/rules.js';
import { ParentFailures } from '../../../../node/services/queues/flows/parent-failures.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import type { AddressedJob } from '../../../../protocol/schema/services/queues/jobs.js';
import { createQueueShard, PRODUCER } from '../../../support/services/queue-shard-fixture.js';
import { stub } from '../../../support/stub.js';
import type { CompletedCommand, LogPoint } from './command-replay.js';
import type { TrackedJob } from './flow-check.js';
import { RedrivenParentChecker } from './redriven-parent-check.js';

const [PARENTS, CHILDREN] = ['ship{a}', 'pay{a}'];
/** One log entry can redrive this many parents, but cannot also fail all of them. */
const PARENT_COUNT = 50;
const PARENT = stub<TrackedJob>({ children: [stub<TrackedJob>({ onDead: 'fail' })] });

/** Creates dead parents whose only child was removed. */
function createFailedFlows(count: number) {
  const { ask, replica } = createQueueShard();
  const { machine } = replica;
  const checker = new RedrivenParentChecker([PARENTS], () => PARENT, new Set());
  const visit = (...commands: object[]) =>
    checker.visit({ index: replica.index } as LogPoint, commands as CompletedCommand[], machine);
  const tick = () => {
    machine.applyEntry(encodeTickEntry(), { index: ++replica.index, term: 1, time: replica.time, version: RULES_V10 });
    visit();
  };
  const redrive = () => {
    expect(ask(PRODUCER, 'queue.redrive_page', [0, null], PARENTS)).to.deep.equal([count, null]);
    visit({ operation: 'queue.redrive_page', name: PARENTS });
  };
  const parentStates = () =>
    new Set(
      (replica.query('queue.peek', ['', 9, 0, 1000], PARENTS) as ResultOf<'queue.peek'>).map(([, state]) => state),
    );
  tick();
  for (let id = 1; id <= count; id++) {
    const jobs: AddressedJob[] = [
      [PARENTS, encode(0), []],
      [CHILDREN, encode(1), [['parent', [0, 'fail']]]],
    ];
    ask(PRODUCER, 'queue.commit', [[], jobs], PARENTS);
    ask(PRODUCER, 'queue.discard', [id], CHILDREN);
  }
  tick();
  return { checker, machine, parentStates, redrive, tick };
}

describe('the check of redriven parents', () => {
  afterEach(() => mock.restoreAll());

  it('accepts parents that stay blocked until a later entry has the work budget to fail them', () => {
    const { checker, machine, parentStates, redrive, tick } = createFailedFlows(PARENT_COUNT);
    redrive();
    expect(parentStates()).to.deep.equal(new Set(['dead', 'blocked']));
    while (machine.hasDueWork) tick();
    expect(parentStates()).to.deep.equal(new Set(['dead']));
    expect(checker.counts.deadAgain).to.equal(PARENT_COUNT);
  });

  it('rejects a parent that is still blocked when no work is due any more', () => {
    const { redrive, tick } = createFailedFlows(PARENT_COUNT);
    redrive();
    mock.method(ParentFailures.prototype, 'advance', () => {});
    mock.method(ParentFailures.prototype, 'deadline', () => Number.POSITIVE_INFINITY);
    expect(tick).to.throw('is not dead after its redrive');
  });

  it('rejects a parent whose failure is deferred although its redrive has work budget left', () => {
    const { redrive } = createFailedFlows(1);
    mock.method(ParentFailures.prototype, 'run', () => {});
    expect(redrive).to.throw('is not dead after its redrive');
  });
});
