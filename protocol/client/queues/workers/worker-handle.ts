/** Builds the value that `queue.work()` returns: a native promise with additional members that control the worker. */
import { noOptions } from '../../session/option-names.js';
import { OptionalPromise } from '../../session/optional-promise.js';
import type { WorkerHandle, WorkProgress } from '../types.js';

export interface ControlledWorker extends Omit<WorkerHandle, keyof Promise<unknown> | typeof Symbol.asyncDispose> {
  /** Runs the worker until it has shut down. */
  run(): Promise<WorkProgress>;
}

const PAUSE_OPTIONS = noOptions('worker.pause');
const RESUME_OPTIONS = noOptions('worker.resume');
const NO_PROGRESS: WorkProgress = Object.freeze({ running: 0, done: 0, failed: 0 });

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
  const members: Omit<WorkerHandle, keyof Promise<unknown>> = {
    ready,
    get state() {
      return worker.state;
    },
    get progress() {
      return worker.progress;
    },
    get concurrency() {
      return worker.concurrency;
    },
    set concurrency(value) {
      worker.concurrency = value;
    },
    pause(...unused) {
      PAUSE_OPTIONS.checkSurplusArgument(...unused);
      return worker.pause();
    },
    resume(...unused) {
      RESUME_OPTIONS.checkSurplusArgument(...unused);
      worker.resume();
    },
    close: (options) => worker.close(options),
    async [Symbol.asyncDispose]() {
      await worker.close();
    },
  };
  return Object.defineProperties(ended, Object.getOwnPropertyDescriptors(members)) as WorkerHandle;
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
