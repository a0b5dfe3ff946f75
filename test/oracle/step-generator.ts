/** Chooses each step from the seed and the observed jobs, so backends that agree get the same steps. */
import { BULLMQ_STATES, type BullMQJobState } from '../../protocol/schema/services/queues/bullmq.js';
import { HOUR_MS } from '../support/client/bullmq/scenario.js';
import type { RandomArguments } from './arguments.js';
import { isAvoided } from './quirks.js';
import { type Call, DEDUPLICATION_IDS, type Step, type View } from './steps.js';

/** A method with `states` is one of a job, which usually has one of these states. */
type Choice = readonly [
  method: string,
  weight: number,
  createArgs?: (random: RandomArguments, view: View) => unknown[],
  states?: readonly BullMQJobState[],
];

const none = () => [];
const LISTED_STATES = ['completed', 'failed', 'wait', 'prioritized', 'delayed'];
const ESSENTIAL: readonly Choice[] = [
  ['add', 10, (r, view) => [r.label(), r.jobOptions(view)]],
  ['getNextJob', 12],
  ['moveToCompleted', 10, (r) => [r.pick([0, null, '', 'large', { n: 1 }]), r.token(), r.chance(0.3)], ['active']],
  ['moveToFailed', 10, (r) => [r.pick(['first', 'second']), r.token(), r.chance(0.3)], ['active']],
];
const OPTIONAL: readonly Choice[] = [
  ['addBulk', 2, (r, view) => r.some(3, () => [r.label(), r.jobOptions(view)])],
  ['addFlow', 4, (r) => [r.flow()]],
  ['moveToDelayed', 3, (r) => [r.delay(), r.token()], ['active']],
  ['moveToWait', 2, (r) => [r.token()], ['active']],
  ['moveToWaitingChildren', 3, (r) => [r.token()], ['active']],
  ['extendLock', 1, (r) => [r.token(), HOUR_MS], ['active']],
  ['retry', 6, (r) => ['failed', r.option('resetAttemptsMade', 0.3, true)], ['failed']],
  ['retry', 2, () => ['completed'], ['completed']],
  ['promote', 5, none, ['delayed']],
  ['changeDelay', 2, (r) => [r.delay()], ['delayed']],
  [
    'changePriority',
    2,
    (r) => [{ priority: r.pick([0, r.priority()]), ...r.option('lifo', 0.3, true) }],
    ['waiting', 'prioritized'],
  ],
  ['remove', 3, (r) => [{ removeChildren: r.chance(0.7) }], BULLMQ_STATES],
  ['removeChildDependency', 1, none, BULLMQ_STATES],
  ['removeUnprocessedChildren', 1, none, ['waiting-children']],
  ['updateData', 1, (r) => [{ changed: r.label() }], BULLMQ_STATES],
  ['updateProgress', 1, (r) => [r.pick([50, { step: 2 }, 'half'])], BULLMQ_STATES],
  ['log', 1, (r) => [r.label()], BULLMQ_STATES],
  ['getJobLogs', 1, none, BULLMQ_STATES],
  ['getState', 1, none, BULLMQ_STATES],
  ['clean', 2, (r) => [r.pick([0, 0, 1, 2]), r.pick(LISTED_STATES)]],
  ['drain', 1, (r) => [r.chance(0.5)]],
  ['retryJobs', 1, (r) => [{ state: r.pick(['failed', 'failed', 'completed']) }]],
  ['promoteJobs', 1],
  ['pause', 1],
  ['resume', 2],
  ['isMaxed', 1],
  ['setGlobalConcurrency', 1, (r) => [r.pick([1, 3])]],
  ['setGlobalRateLimit', 1, (r) => [r.pick([2, 4]), r.delay()]],
  ['removeGlobalRateLimit', 1],
  ['rateLimit', 1, (r) => [r.delay()]],
  ['removeRateLimitKey', 2],
  ['getRateLimitTtl', 1, (r) => r.pick([[], [1], [3]])],
  ['removeDeduplicationKey', 1, (r) => [r.pick(DEDUPLICATION_IDS)]],
  ['upsertJobScheduler', 3, (r) => r.scheduler()],
  ['removeJobScheduler', 1, (r) => [r.pick(['s1', 's2'])]],
  ['getJobs', 1, (r) => [r.pick(LISTED_STATES), r.pick([0, 1]), r.pick([-1, 0, 2]), r.chance(0.5)]],
  ['getCountsPerPriority', 1, () => [[0, 1, 2, 9, 100]]],
];

/** BullMQ passes the calls of each group to its backend in their order. */
const UNAWAITED_GROUPS = [
  /^add$/,
  /^upsertJobScheduler$/,
  /^(updateData|updateProgress|changePriority|changeDelay|promote|retry|log)$/,
];
/** These calls are atomic, and do not depend on the options of the client's worker. */
const TWIN_METHODS = /^(add|upsertJobScheduler|removeJobScheduler|retry|promote|remove|moveTo(Delayed|Wait.*))$/;

export class StepGenerator {
  readonly #random: RandomArguments;
  readonly #choices: readonly Choice[];
  readonly #earlier: Call[] = [];

  constructor(random: RandomArguments) {
    this.#random = random;
    const choices = [...ESSENTIAL, ...OPTIONAL.filter(([method]) => random.has(method))];
    this.#choices = choices.flatMap((choice) => Array<Choice>(choice[1]).fill(choice));
  }

  next(view: View): Step {
    const call = this.#draw(view);
    const group = UNAWAITED_GROUPS.find((methods) => methods.test(call.method));
    if (group && this.#random.chance(0.25)) {
      const others = this.#random.some(2, () => this.#draw(view, ({ method }) => group.test(method), call));
      return { kind: 'unawaited', calls: [call, ...others] };
    }
    // Two jobs with one name and generated ids would have the same label.
    const addsTwoJobs = call.method === 'add' && !/"(jobId|deduplication)"/.test(JSON.stringify(call.args));
    if (TWIN_METHODS.test(call.method) && !addsTwoJobs && this.#random.chance(0.25))
      return { kind: 'twins', calls: [0, 1].map((client) => ({ ...call, client })) };
    return { kind: 'single', calls: [call] };
  }

  /** Returns two atomic calls on one queue. If both are calls of a job, they have the same job. */
  race(view: View): Step {
    // Fetching the job of a scheduler takes a second call, which adds the next job.
    const isAtomic = ({ job, method, queue }: Call) =>
      method === 'getNextJob'
        ? view[queue].schedulers.length === 0
        : method === 'add' || (!!job && !/^get/.test(method));
    const first = this.#draw(view, isAtomic);
    return { kind: 'race', calls: [first, this.#draw(view, isAtomic, { ...first, client: 1 - first.client })] };
  }

  #draw(view: View, accepts = (_: Call) => true, target?: Call): Call {
    const random = this.#random;
    for (;;) {
      const [method, , createArgs = none, states] = random.pick(this.#choices);
      const { client, queue } = target ?? { client: random.below(2), queue: random.queue() };
      const labels = (states && random.chance(0.05) ? BULLMQ_STATES : states)?.flatMap(
        (name) => view[queue].order[name],
      );
      if (labels?.length === 0 && !target?.job) continue;
      const job = labels && (target?.job ?? random.pick(labels));
      const call = { client, queue, job, method, args: createArgs(random, view) };
      if (!accepts(call) || isAvoided(call, view, this.#earlier)) continue;
      this.#earlier.push(call);
      return call;
    }
  }
}
