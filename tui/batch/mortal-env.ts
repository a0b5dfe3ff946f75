/** The world of one client that can be taken from it in an instant: for the rest of the world its process was killed. */
import type { Env, Socket } from '../../protocol/env.js';

/** A world, and its end. */
export interface KillableEnv {
  readonly env: Env;
  /** Cuts all connections without another byte, and lets none come up again. */
  kill(): void;
}

/** `env` until it is killed. */
export function createKillableEnv(env: Env): KillableEnv {
  const sockets = new Set<Socket>();
  let isKilled = false;
  const { network } = env;
  return {
    env: {
      ...env,
      network: {
        ...(network.identity && { identity: network.identity }),
        listen: (address, accept, done) => network.listen(address, accept, done),
        connect(address, handlers) {
          const socket = network.connect(address, {
            open: () => handlers.open(),
            data: (chunk) => handlers.data(chunk),
            drain: () => handlers.drain(),
            close(error) {
              sockets.delete(socket);
              handlers.close(error);
            },
          });
          if (isKilled) socket.destroy();
          else sockets.add(socket);
          return socket;
        },
      },
    },
    kill() {
      isKilled = true;
      for (const socket of sockets) socket.destroy();
    },
  };
}
