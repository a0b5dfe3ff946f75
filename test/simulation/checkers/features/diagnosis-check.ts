/** Checks the diagnosis of a queue against the reads of its jobs, while the shard's log is replayed. */
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { diagnose } from '../../../../protocol/schema/diagnosis.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { MESSAGE_STATES } from '../../../../protocol/schema/services/queues/queue-model.js';
import { InvariantViolation } from '../invariant-violation.js';
import { type LogPoint, readMachine } from './command-replay.js';

/** @throws InvariantViolation */
export function checkDiagnosis(queue: string, { index }: LogPoint, machine: GroupMachine): void {
  const facts = fromPairs(readMachine(machine, queue, 'queue.why', []));
  const counts = fromPairs(readMachine(machine, queue, 'queue.counts', []));
  const causes = diagnose(facts, 'queue').map(({ cause }) => cause);
  const check = (isTrue: boolean, problem: string) => {
    if (!isTrue) throw new InvariantViolation(`Diagnosis: ${queue} is "${causes}", but ${problem} (entry ${index})`);
  };
  check(causes.includes('empty') === MESSAGE_STATES.every((state) => !counts[state]), 'its counts disagree');
  check(!causes.includes('no-workers') || counts.workers === 0, 'it has workers');
  if (facts.id === undefined) return;
  const [, state, , , , , , , attributes = []] = readMachine(machine, queue, 'queue.get', [facts.id]) ?? [];
  check(state === facts.state, `job ${facts.id} is ${state}`);
  const isAtLimit = Object.fromEntries(attributes)['partition_limit'] === 'concurrency';
  check(!isAtLimit || causes.includes('concurrency'), 'the partition is at its concurrency limit');
  check(state !== 'blocked' || (facts.blocker ?? facts.child_removed) !== undefined, 'no job blocks it');
  if (facts.blocked_by !== 'children' || facts.blocker === undefined) return;
  const [childQueue, childId] = facts.blocker;
  const [, childState = 'completed'] = readMachine(machine, childQueue, 'queue.get', [childId]) ?? [];
  check(childState !== 'completed', `its blocking child ${childId} has ended`);
}
