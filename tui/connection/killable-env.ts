/** A client environment whose network can be cut instantly, so that the cluster sees the client as killed. */
import type { Env, Socket } from '../../protocol/platform/env.js';

export interface KillableEnv {
  readonly env: Env;
  /** Destroys all connections without sending another byte, and prevents new ones. */
  kill(): void;
}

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
