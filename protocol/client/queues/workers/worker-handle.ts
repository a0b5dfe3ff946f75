/** Builds the value that `queue.work()` returns: a native promise with additional members that control the worker. */
import { tryAsync } from '../../session/arguments.js';
import { isEmitter, noOptions, withoutEvent, withSurplus } from '../../session/option-names.js';
import { OptionalPromise } from '../../session/optional-promise.js';
import type { WorkerHandle, WorkProgress } from '../types.js';

const EXIT_CODE_MAX = 255;
export interface ControlledWorker extends Omit<WorkerHandle, keyof Promise<unknown> | typeof Symbol.asyncDispose> {
  /** Runs the worker until it has shut down. */
  run(): Promise<WorkProgress>;
}

const PAUSE_OPTIONS = noOptions('worker.pause');
const RESUME_OPTIONS = noOptions('worker.resume');
const NO_PROGRESS: WorkProgress = Object.freeze({ running: 0, done: 0, failed: 0 });

const WORKER = Symbol('worker');
const workerOf = (handle: object) => Reflect.get(handle, WORKER) as ControlledWorker;
/** All handles share these, because V8 retains the accessors of the first handle, and with them their closure. */
const ACCESSORS = {
  get state() {
    return workerOf(this).state;
  },
  get progress() {
    return workerOf(this).progress;
  },
  get concurrency() {
    return workerOf(this).concurrency;
  },
  set concurrency(value) {
    workerOf(this).concurrency = value;
  },
};

/** Starts the worker that `create` returns. If `create` throws, the handle rejects and its worker is closed. */
export function startWorker(create: () => ControlledWorker): WorkerHandle {
  const worker = createOrFail(create);
  const ended = worker.run();
  // A failed start rejects both promises. Only the handle can be unhandled, and only if `ready` was ignored.
  const ready = OptionalPromise.of(
    worker.ready,
    () => {},
    () => void ended.catch(() => {}),
  );
  // A worker that fails later reports its error itself, because the application need not await the handle.
  worker.ready.then(
    () => ended.catch(() => {}),
    () => {},
  );
  const members: Omit<WorkerHandle, keyof Promise<unknown> | keyof typeof ACCESSORS> = {
    ready,
    pause: (...unused) =>
      tryAsync(() => {
        PAUSE_OPTIONS.checkSurplusArgument(...unused);
        return worker.pause();
      }),
    resume(...unused) {
      RESUME_OPTIONS.checkSurplusArgument(...unused);
      worker.resume();
    },
    close(...args) {
      if (isEmitter(this)) return worker.close(undefined);
      // A direct call with BullMQ's `force`, or with a duration that is no exit code, expects another drain time.
      const isDrainTime = Object.is(args[0], true) || (typeof args[0] === 'number' && args[0] > EXIT_CODE_MAX);
      const [options, ...surplus] = isDrainTime ? args : withoutEvent(args);
      return worker.close(withSurplus(options, surplus));
    },
    async [Symbol.asyncDispose]() {
      await worker.close();
    },
  };
  const descriptors = { ...Object.getOwnPropertyDescriptors(ACCESSORS), [WORKER]: { value: worker } };
  return Object.assign(Object.defineProperties(ended, descriptors), members) as WorkerHandle;
}

function createOrFail(create: () => ControlledWorker): ControlledWorker {
  try {
    return create();
  } catch (error) {
    return {
      run: () => Promise.reject(error),
      ready: Promise.reject(error),
      state: 'closed',
      progress: NO_PROGRESS,
      concurrency: 0,
      pause: async () => {},
      resume: () => {},
      close: async () => NO_PROGRESS,
    };
  }
}
