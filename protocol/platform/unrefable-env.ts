/** Tracks the timers and outgoing connections of one user of an `Env`, so that they can stop keeping the process alive. */
import type { Env, Socket, Timer } from './env.js';

export interface UnrefableEnv extends Env {
  /** From now on, the process can exit despite the current and future timers and connections of this `Env`. */
  unref(): void;
}

export function makeUnrefable(env: Env): UnrefableEnv {
  const { scheduler, network } = env;
  const handles = new Set<Timer | Socket>();
  let isUnrefed = false;
  const track = (handle: Timer | Socket) => {
    if (isUnrefed) handle.unref?.();
    else handles.add(handle);
  };
  return {
    ...env,
    scheduler: {
      now: () => scheduler.now(),
      defer: (task) => scheduler.defer(task),
      after(delay_ms, task) {
        const timer = scheduler.after(delay_ms, () => {
          handles.delete(timer);
          task();
        });
        track(timer);
        return {
          cancel() {
            handles.delete(timer);
            timer.cancel();
          },
        };
      },
    },
    network: {
      ...(network.identity && { identity: network.identity }),
      connect(address, handlers, options) {
        const close = (error: Error | null) => {
          handles.delete(socket);
          handlers.close(error);
        };
        const socket = network.connect(address, { ...handlers, close }, options);
        track(socket);
        return socket;
      },
      listen: (...args) => network.listen(...args),
    },
    unref() {
      isUnrefed = true;
      for (const handle of handles) handle.unref?.();
      handles.clear();
    },
  };
}
