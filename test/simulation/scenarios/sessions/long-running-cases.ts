/** The library's long-running calls, by the declared operation on which each depends. */
import type { Cluster, Hold } from '../../../../protocol/client/types.js';
import type { OperationName } from '../../../../protocol/schema/operations.js';
import { type PermissionCaseContext, WAIT_CASES } from '../users/lasting-cases.js';

const LONG_WAIT_MS = 600_000;

export interface LongRunningContext extends PermissionCaseContext {
  /** Records an error that the application receives through a callback or a signal. */
  readonly onError: (error: unknown) => void;
}

export interface LongRunningCase {
  /** Runs to completion before `run`, for example to make the resource unavailable. */
  prepare?(context: LongRunningContext): Promise<unknown>;
  /** Starts the call. A rejection counts as a report. */
  run(context: LongRunningContext): Promise<unknown>;
  /** The error code with which the call reports a revoked permission, or null if it needs none. Default: FORBIDDEN. */
  readonly revocationCode?: string | null;
  /** The error code with which the call reports that the cluster refuses the client. Default: that of the refusal. */
  readonly refusalCode?: string;
  /** True if the call passes an outage to `onError`. */
  readonly reportsOutage?: true;
}

type Cases = Readonly<Record<string, LongRunningCase>>;

const queueOf = ({ userClient, resourceName }: LongRunningContext) => userClient.queue(resourceName);
const waitOptions = ({ onError }: LongRunningContext) => ({ wait_ms: LONG_WAIT_MS, onError });
const retainEvents = ({ otherClient, resourceName }: LongRunningContext) =>
  otherClient.queue(resourceName).settings({ keep_ms: LONG_WAIT_MS });
const enqueue = ({ otherClient, resourceName }: LongRunningContext) => otherClient.queue(resourceName).enqueue(1);
const lockByOther = ({ otherClient, resourceName }: LongRunningContext) => otherClient.lock(resourceName).acquire();
const createSemaphore = ({ otherClient, resourceName }: LongRunningContext) =>
  otherClient.semaphore(resourceName).setLimit(1);
const untilAborted = ({ signal }: Pick<Hold, 'signal'>) =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
const work = (context: LongRunningContext, handler: Parameters<ReturnType<Cluster['queue']>['work']>[0]) =>
  queueOf(context).work(handler, { signals: false, onFailure: ({ error, task }) => task ?? context.onError(error) });

async function drain(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items);
}

const LOST_LOCK = { revocationCode: 'LOCK_LOST', refusalCode: 'LOCK_LOST' };

const LIBRARY_CASES: Partial<Record<OperationName, Cases>> = {
  'queue.take': {
    'dequeue()': { run: (context) => queueOf(context).dequeue(waitOptions(context)), reportsOutage: true },
  },
  'queue.work': {
    'consume()': { run: (context) => queueOf(context).consume(waitOptions(context)), reportsOutage: true },
    'an idle worker': { run: (context) => work(context, () => {}), reportsOutage: true },
  },
  'queue.removals': {
    "a running job's signal": {
      prepare: enqueue,
      run: (context) =>
        new Promise(
          (_, reject) => void work({ ...context, onError() {} }, (_job, task) => untilAborted(task).catch(reject)),
        ),
    },
  },
  'queue.follow': {
    'events()': {
      prepare: retainEvents,
      run: (context) => drain(queueOf(context).events({ onError: context.onError })),
      reportsOutage: true,
    },
    'listen()': {
      prepare: retainEvents,
      run: (context) =>
        queueOf(context).listen((event) => event.kind === 'over' && context.onError(event.error), {
          onError: context.onError,
        }),
      reportsOutage: true,
    },
  },
  'queue.result': {
    'result()': {
      prepare: (context) => Promise.all([retainEvents(context), enqueue(context)]),
      run: (context) => queueOf(context).result(1, waitOptions(context)),
      reportsOutage: true,
    },
  },
  'lock.acquire': {
    'a waiting acquire()': {
      prepare: lockByOther,
      run: (context) => context.userClient.lock(context.resourceName).acquire(waitOptions(context)),
      reportsOutage: true,
    },
    'campaign()': {
      prepare: lockByOther,
      run: ({ userClient, resourceName, onError }) => userClient.election(resourceName).campaign(1, { onError }),
      reportsOutage: true,
    },
    'a leading run()': {
      run: ({ userClient, resourceName, onError }) =>
        userClient.election(resourceName).run(1, untilAborted, { onError }),
      reportsOutage: true,
    },
  },
  'lock.news': {
    "a held lock's signal": {
      run: ({ userClient, resourceName }) => userClient.lock(resourceName).acquire().then(untilAborted),
      ...LOST_LOCK,
    },
  },
  'sem.acquire': {
    'a waiting semaphore acquire()': {
      prepare: (context) =>
        createSemaphore(context).then(() => context.otherClient.semaphore(context.resourceName).acquire()),
      run: (context) => context.userClient.semaphore(context.resourceName).acquire(1, waitOptions(context)),
      reportsOutage: true,
    },
    "held permits' signal": {
      prepare: createSemaphore,
      run: ({ userClient, resourceName }) => userClient.semaphore(resourceName).acquire().then(untilAborted),
      ...LOST_LOCK,
    },
  },
  'election.leader': {
    'observe()': {
      run: ({ userClient, resourceName, onError }) => drain(userClient.election(resourceName).observe({ onError })),
      reportsOutage: true,
    },
  },
  'line.take': {
    "a near cache's onInvalidate listener": {
      async run({ userClient, resourceName, onError }) {
        const near = userClient.nearCache();
        await near.get(resourceName);
        near.onInvalidate(() => onError({ code: 'invalidated' }));
      },
      revocationCode: 'invalidated',
      refusalCode: 'invalidated',
    },
  },
  'line.bind': {
    'register()': {
      run: ({ userClient, resourceName, onError }) => userClient.cache().register(resourceName, 1, { onError }),
      reportsOutage: true,
    },
  },
  'line.load': {
    'getOrSet()': {
      prepare: async (context) => WAIT_CASES['line.load']?.block?.(context),
      run: ({ userClient, resourceName, onError }) => userClient.cache().getOrSet(resourceName, () => 1, { onError }),
      reportsOutage: true,
    },
  },
  'watch.open': {
    'a watch that is not being iterated': {
      run: ({ userClient, resourceName, onError }) => userClient.cache().watch(resourceName, { onError }).ready,
      reportsOutage: true,
    },
  },
  'watch.changes': {
    'watchPrefix()': {
      run: ({ userClient, resourceName, onError }) => drain(userClient.cache().watchPrefix(resourceName, { onError })),
      reportsOutage: true,
    },
  },
};

/** Returns the cases of an operation: its waiting command, if it has one, and the library calls that use it. */
export function casesOf(operation: OperationName): Cases {
  const command = WAIT_CASES[operation];
  if (command === undefined) return LIBRARY_CASES[operation] ?? {};
  const commandCase: LongRunningCase = {
    prepare: async (context) => command.block?.(context),
    run: command.wait,
    ...(command.isAlwaysPermitted && { revocationCode: null }),
  };
  return { [`the command ${operation}`]: commandCase, ...LIBRARY_CASES[operation] };
}
