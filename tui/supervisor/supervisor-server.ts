/** Accepts CLI processes on the supervisor's socket, and detects when the last one has detached. */
import { rmSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { ConcordError } from '../../protocol/errors.js';
import { CliConnection, type SupervisorHost } from './cli-connection.js';

const CONNECTIONS_MAX = 64;

export class SupervisorServer {
  readonly #server: Server;
  readonly #connections = new Set<CliConnection>();
  #isBroadcastScheduled = false;

  /**
   * `onDetach` is called with the number of CLI processes still attached when one detaches or disconnects. If it
   * returns true, the supervisor is shutting down, and the detaching process stays connected until that is done.
   */
  constructor(host: SupervisorHost, onDetach: (remaining: number) => boolean) {
    this.#server = createServer((socket) => {
      const connection = new CliConnection(socket, host, {
        onAttach: () => this.broadcastStates(),
        isLastAttached: () => this.attachedCount === 1 && !host.shouldKeepNodesRunning(),
        onDetachRequest: () => {
          if (!onDetach(this.attachedCount)) connection.close();
          this.broadcastStates();
        },
        onClose: () => {
          this.#connections.delete(connection);
          if (!connection.isAttached) return;
          onDetach(this.attachedCount);
          this.broadcastStates();
        },
      });
      this.#connections.add(connection);
      if (this.#connections.size > CONNECTIONS_MAX) {
        // A CLI process can stall before its hello, so a silent connection is closed only to make room.
        const oldestSilent = [...this.#connections].find(({ isAwaitingHello }) => isAwaitingHello);
        oldestSilent?.rejectAndClose(
          new ConcordError(
            'TOO_MANY_CONNECTIONS',
            `At most ${CONNECTIONS_MAX} CLI processes can attach to a local cluster. Close one, or use --connect.`,
          ),
        );
      }
    });
  }

  get attachedCount(): number {
    return [...this.#connections].filter((connection) => connection.isAttached).length;
  }

  /** Replaces any socket that a dead supervisor left at `path`. The caller must hold the directory lock. */
  async listen(path: string): Promise<void> {
    rmSync(path, { force: true });
    await new Promise<void>((resolve, reject) => {
      this.#server.once('error', reject);
      // A data directory that the user has created can be open to other accounts. `listen` creates the file at once.
      const umask = process.umask(0o077);
      try {
        this.#server.listen(path, resolve);
      } finally {
        process.umask(umask);
      }
    });
  }

  /** Sends the node states to all CLI processes, coalescing the changes of one event loop iteration. */
  broadcastStates(): void {
    if (this.#isBroadcastScheduled) return;
    this.#isBroadcastScheduled = true;
    setImmediate(() => {
      this.#isBroadcastScheduled = false;
      for (const connection of this.#connections) connection.sendNodeStates();
    });
  }

  /** Stops accepting connections. A CLI process that arrives now waits until this supervisor has exited. */
  stopAccepting(): void {
    this.#server.close();
    for (const connection of this.#connections) if (connection.isAwaitingHello) connection.close();
  }

  closeConnections(): void {
    for (const connection of this.#connections) connection.close();
  }
}
