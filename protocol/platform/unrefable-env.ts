/** Tracks the timers and outgoing connections of one user of an `Env`, so that they can stop keeping the process alive. */
import { DeferredSocket } from './deferred-socket.js';
import type { Env, Network, Scheduler, Socket, Timer } from './env.js';

/** Long enough for an event loop without other work to end before the next round of connection attempts. */
const DIAL_PAUSE_MS = 20;

export interface UnrefableEnv extends Env {
  /** From now on, the process can exit despite the current and future timers and connections of this `Env`. */
  unref(): void;
}

export function makeUnrefable(env: Env): UnrefableEnv {
  const { scheduler, network } = env;
  const handles = new Set<Timer | Socket>();
  const connecting = new Set<Socket>();
  const postponedDials = new Set<() => void>();
  let isUnrefed = false;

  function track(handle: Timer | Socket): void {
    if (isUnrefed) handle.unref?.();
    else handles.add(handle);
  }

  const after: Scheduler['after'] = (delay_ms, task) => {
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
  };

  const dial: Network['connect'] = (address, handlers, options) => {
    const open = (secret?: Buffer) => {
      if (connecting.delete(socket)) scheduleRound();
      handlers.open(secret);
    };
    const close = (error: Error | null) => {
      handles.delete(socket);
      if (connecting.delete(socket)) scheduleRound();
      handlers.close(error);
    };
    const socket = network.connect(address, { ...handlers, open, close }, options);
    connecting.add(socket);
    track(socket);
    return socket;
  };

  /** An attempt to connect keeps the process alive even after `unref`, so attempts run in rounds that never overlap. */
  const dialInRound: Network['connect'] = (address, handlers, options) => {
    const start = () => socket.attach(dial(address, handlers, options));
    const socket = new DeferredSocket(address, () => {
      if (postponedDials.delete(start)) scheduler.defer(() => handlers.close(null));
    });
    postponedDials.add(start);
    if (postponedDials.size === 1) scheduleRound();
    return socket;
  };

  function scheduleRound(): void {
    if (connecting.size > 0 || postponedDials.size === 0) return;
    after(DIAL_PAUSE_MS, () => {
      if (connecting.size > 0) return;
      for (const start of postponedDials) start();
      postponedDials.clear();
    });
  }

  return {
    ...env,
    scheduler: { now: () => scheduler.now(), defer: (task) => scheduler.defer(task), after },
    network: {
      ...(network.identity && { identity: network.identity }),
      connect: (...args) => (isUnrefed ? dialInRound(...args) : dial(...args)),
      listen: (...args) => network.listen(...args),
    },
    unref() {
      isUnrefed = true;
      for (const handle of handles) handle.unref?.();
      handles.clear();
    },
  };
}
