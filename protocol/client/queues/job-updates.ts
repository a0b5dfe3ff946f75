/** The methods that change a stored job and read its log. */
import { encodeValue } from '../../encoding/user-value.js';
import type { ArgumentOf } from '../../schema/operations.js';
import { fromPairs, toPairs } from '../../schema/primitives/named-values.js';
import type { RequestDestination } from '../../schema/routing.js';
import type { JobUpdateField } from '../../schema/services/queues/job-updates.js';
import { checkFlag, checkInteger, checkOptions, throwInvalid } from '../session/arguments.js';
import { PRODUCER_POLICY } from '../session/calls/call.js';
import type { ClusterConnection } from '../session/connection.js';
import { CALL_KEYS, type KeysOf, OptionNames, withSurplus } from '../session/option-names.js';
import { checkPriority } from './arguments.js';
import { JobResolver } from './job-references.js';
import type { JobReference } from './job-types.js';
import { encodeStateChanges } from './steps/saved-state.js';
import type { JobChange, JobLog, JobLogOptions, JobUpdates } from './steps/step-types.js';

const U32_MAX = 2 ** 32 - 1;
const UPDATE_KEYS: KeysOf<JobChange> = { body: true, priority: true, state: true, ...CALL_KEYS };
const UPDATE_NAMES = new OptionNames('queue.update', UPDATE_KEYS, {
  data: 'body',
  delay: 'reschedule(id, { delay_ms })',
});
const LOG_KEYS: KeysOf<JobLogOptions> = { n: true, offset: true, reverse: true, ...CALL_KEYS };
const LOG_NAMES = new OptionNames('queue.logs', LOG_KEYS, { start: 'offset', end: 'n', limit: 'n', asc: 'reverse' });

export class RemoteJobUpdates<Job> implements JobUpdates<Job> {
  readonly #connection: ClusterConnection;
  readonly #destination: () => RequestDestination;
  readonly #jobs: JobResolver;

  constructor(connection: ClusterConnection, target: () => RequestDestination) {
    this.#connection = connection;
    this.#destination = target;
    this.#jobs = new JobResolver(connection, target);
  }

  readonly update = async (job: JobReference, change: JobChange<Job>, ...surplus: unknown[]): Promise<void> => {
    // An unknown key is probably a field of the new body, which would be lost.
    const { body, priority, state, ...options } = UPDATE_NAMES.checkExact(checkOptions(withSurplus(change, surplus)));
    const changes = toPairs<JobUpdateField>({
      body: body === undefined ? undefined : encodeValue(body),
      priority: priority === undefined || priority === null ? undefined : checkPriority(priority),
      state: state === undefined || state === null ? undefined : encodeStateChanges(state),
    });
    if (changes.length === 0) throwInvalid('queue.update() takes (id, { body, priority, state }): set at least one');
    await this.#jobs.run(job, options, (id, left) =>
      this.#connection.request(this.#destination(), 'queue.update', [['id', id], ...changes], left, PRODUCER_POLICY),
    );
  };

  readonly logs = async (job: JobReference, rawOptions?: JobLogOptions, ...surplus: unknown[]): Promise<JobLog> => {
    const { n, offset, reverse, ...options } = checkOptions(LOG_NAMES.check(rawOptions, surplus));
    const argument: ArgumentOf<'queue.logs'> = [
      ['offset', checkInteger('`offset`', offset ?? 0, 0, U32_MAX)],
      ['most', checkInteger('`n`', n ?? U32_MAX, 0, U32_MAX)],
      ['reverse', checkFlag('reverse', reverse)],
    ];
    const { lines = [], total = 0 } = fromPairs(
      await this.#jobs.run(job, options, (id, left) =>
        this.#connection.request(this.#destination(), 'queue.logs', [['id', id], ...argument], left),
      ),
    );
    return { lines, total };
  };
}
