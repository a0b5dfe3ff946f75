/** Checks that a detached child has no parent, and that its former parent waits only for its other children. */
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { InvariantViolation } from '../invariant-violation.js';
import { type ReplayVisitor, readMachine } from './command-replay.js';
import type { TrackedJob } from './flow-check.js';

export interface JobAddress {
  readonly queue: string;
  readonly id: number;
}

/** Every `queue.update` of the workload must set `detach`. */
export class DetachChecker {
  /** The jobs that the replayed entries have detached so far. */
  readonly detached = new Set<TrackedJob>();
  readonly #parents: ReadonlyMap<TrackedJob, JobAddress>;
  readonly #jobOf: (key: number) => TrackedJob;

  constructor(parents: ReadonlyMap<TrackedJob, JobAddress>, jobOf: (key: number) => TrackedJob) {
    this.#parents = parents;
    this.#jobOf = jobOf;
  }

  /** @throws InvariantViolation */
  readonly visit: ReplayVisitor = ({ index }, commands, machine) => {
    for (const { operation, name, argument } of commands) {
      const child =
        operation === 'queue.update' && this.#read({ queue: name, id: fromPairs(argument).id as number }, machine);
      if (!child) continue;
      this.detached.add(child.job);
      const problem = child.parent === undefined ? this.#findParentProblem(child.job, machine) : 'still has a parent';
      if (problem) throw new InvariantViolation(`Flows: the detached job ${child.job.key} ${problem} (entry ${index})`);
    }
  };

  #findParentProblem(child: TrackedJob, machine: GroupMachine): string | undefined {
    const address = this.#parents.get(child) as JobAddress;
    const parent = this.#read(address, machine);
    if (parent === undefined) return undefined;
    const { children } = parent.job;
    const [, reported = []] =
      readMachine(machine, address.queue, 'queue.children', [address.id, 0, children.length]) ?? [];
    const states = reported.map(([, , state]) => state);
    const pending = children.filter((job, i) => {
      const isIgnored = job.onDead === 'ignore' && (states[i] === 'dead' || states[i] === 'removed');
      return states[i] !== 'completed' && !isIgnored && !this.detached.has(job);
    }).length;
    if (parent.children?.pending !== pending || (pending === 0 && parent.state === 'blocked'))
      return `leaves its parent ${parent.state} with ${parent.children?.pending} pending children, expected ${pending}`;
    // The outcomes that a parent reads are final once it waits for no child.
    const state = states[children.indexOf(child)];
    return state === 'removed' || (pending === 0 && child.onDead === 'ignore' && state === 'dead')
      ? undefined
      : `is ${state} for its parent`;
  }

  #read({ queue, id }: JobAddress, machine: GroupMachine) {
    const [, state, body, , , , , , entries = []] = readMachine(machine, queue, 'queue.get', [id]) ?? [];
    const attributes: { parent?: unknown; children?: { pending: number } } = Object.fromEntries(entries);
    return body ? { ...attributes, state, job: this.#jobOf(decode(body) as number) } : undefined;
  }
}
