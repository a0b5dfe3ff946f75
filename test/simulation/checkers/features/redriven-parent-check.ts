/** Checks that a redriven parent is dead again, unless the only child that cannot run is the one that failed it. */
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { InvariantViolation } from '../invariant-violation.js';
import { type CompletedCommand, isRedrive, type ReplayVisitor, readMachine } from './command-replay.js';
import type { TrackedJob } from './flow-check.js';

interface DeadLetter {
  readonly queue: string;
  readonly id: number;
  readonly job: TrackedJob;
  readonly reason: string;
  /** The log index since which the job has been dead without a redrive. */
  readonly since: number;
}

const PAGE_SIZE = 1000;

export class RedrivenParentChecker {
  /** The number of redriven parents that waited for a dead child, and of those that were dead again. */
  readonly counts = { waiting: 0, deadAgain: 0 };
  readonly #queues: readonly string[];
  readonly #jobOf: (key: number) => TrackedJob;
  readonly #detached: ReadonlySet<TrackedJob>;
  /** The dead letters after the last entry, by "ID of queue NAME". */
  #dead = new Map<string, DeadLetter>();
  /** The redriven parents that must be dead again, and whose failure the work budget has left to a later entry. */
  #deferred: DeadLetter[] = [];

  constructor(queues: readonly string[], jobOf: (key: number) => TrackedJob, detached: ReadonlySet<TrackedJob>) {
    this.#queues = queues;
    this.#jobOf = jobOf;
    this.#detached = detached;
  }

  /** @throws InvariantViolation */
  readonly visit: ReplayVisitor = ({ index }, commands, machine) => {
    const before = this.#dead;
    const isRedriven = (letter: DeadLetter) => commands.some((command) => redrives(command, letter));
    const redriven = [...before.values()].filter(isRedriven);
    // One entry can fail a deferred parent and redrive it again, so that its new reason is never visible.
    const deferred = this.#deferred.filter((letter) => !isRedriven(letter));
    this.#deferred = [];
    this.#dead = new Map();
    for (const queue of this.#queues)
      for (const [id, , body, , , , reason] of readMachine(machine, queue, 'queue.peek', [
        'dead',
        PRIORITY.highest,
        0,
        PAGE_SIZE,
      ])) {
        const previous = before.get(nameOf(queue, id));
        const since = previous === undefined || redriven.includes(previous) ? index : previous.since;
        this.#dead.set(nameOf(queue, id), { queue, id, job: this.#jobOf(decode(body) as number), reason, since });
      }
    for (const letter of deferred)
      if (this.#dead.has(nameOf(letter.queue, letter.id))) this.counts.deadAgain++;
      else this.#checkParent(letter, machine, index, machine.hasDueWork);
    for (const letter of redriven)
      this.#checkParent(letter, machine, index, machine.work.isSpent && machine.hasDueWork);
  };

  /** If `canDefer` is true, a parent that must be dead can still be blocked. It is checked again after the next entry. */
  #checkParent(letter: DeadLetter, machine: GroupMachine, index: number, canDefer: boolean): void {
    const { queue, id, job, reason, since } = letter;
    const [, children = []] = readMachine(machine, queue, 'queue.children', [id, 0, PAGE_SIZE]) ?? [];
    const obstacles = children.filter(([, , state], i) => {
      const child = job.children[i] as TrackedJob;
      const policy = this.#detached.has(child) ? 'ignore' : child.onDead;
      return state === 'removed' ? policy !== 'ignore' : state === 'dead' && policy === 'fail';
    });
    const mustBeDead = obstacles.some(([childQueue, childId]) => {
      const child = nameOf(childQueue, childId);
      const deadSince = this.#dead.get(child)?.since ?? Number.POSITIVE_INFINITY;
      return deadSince > since || !reason.startsWith(`child ${child} is dead`);
    });
    if (mustBeDead && canDefer && readMachine(machine, queue, 'queue.get', [id])?.[1] === 'blocked') {
      this.#deferred.push(letter);
      return;
    }
    if (this.#dead.has(nameOf(queue, id)) !== mustBeDead)
      throw new InvariantViolation(
        `Flows: job ${nameOf(queue, id)}, which had failed with "${reason}", is ${mustBeDead ? 'not ' : ''}dead after its redrive, with the children ${JSON.stringify(children)} (entry ${index})`,
      );
    if (obstacles.length > 0) this.counts[mustBeDead ? 'deadAgain' : 'waiting']++;
  }
}

function nameOf(queue: string, id: number): string {
  return `${id} of queue ${queue}`;
}

/** The workload's redrives move all dead letters of a queue. */
function redrives({ operation, name, argument }: CompletedCommand, { queue, id }: DeadLetter): boolean {
  if (operation === 'queue.retry_many') return argument[0].some((job) => job[0] === queue && job[1] === id);
  return isRedrive(operation) && name === queue;
}
