/** All terminals of a keeper: lets them in at its socket, and knows when the last one has left. */
import { rmSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { ConcordError } from '../../protocol/errors.js';
import { CliConnection, type SupervisorHost } from './terminal-link.js';

const CONNECTIONS_MAX = 64;

/** The listening side of the keeper's socket. */
export class SupervisorServer {
  readonly #server: Server;
  readonly #connections = new Set<CliConnection>();
  #isBroadcastScheduled = false;

  /**
   * `left` is called when a terminal has left, by word or by its end, with the number of those that are still attached. True tells
   * that the keeper ends: the one that left hears when it is done.
   */
  constructor(host: SupervisorHost, onDetach: (remaining: number) => boolean) {
    this.#server = createServer((socket) => {
      const connection = new CliConnection(socket, host, {
        onAttach: () => this.broadcastStates(),
        isLast: () => this.attachedCount === 1 && !host.shouldKeepNodesRunning(),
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
        connection.rejectAndClose(
          new ConcordError(
            'TOO_MANY_CONNECTIONS',
            `At most ${CONNECTIONS_MAX} CLI processes can attach to a local cluster. Close one, or use --connect.`,
          ),
        );
      }
    });
  }

  /** How many are attached. */
  get attachedCount(): number {
    return [...this.#connections].filter((connection) => connection.isAttached).length;
  }

  /** Listens at `path`, where a dead keeper may have left its socket: only for the holder of the lock. */
  async listen(path: string): Promise<void> {
    rmSync(path, { force: true });
    await new Promise<void>((resolve, reject) => {
      this.#server.once('error', reject);
      this.#server.listen(path, resolve);
    });
  }

  /** Tells all terminals how the nodes are, and which of them is the last, once for all changes of a turn. */
  broadcastStates(): void {
    if (this.#isBroadcastScheduled) return;
    this.#isBroadcastScheduled = true;
    setImmediate(() => {
      this.#isBroadcastScheduled = false;
      for (const connection of this.#connections) connection.sendStates();
    });
  }

  /** Lets nobody in any more: whoever comes now waits until this keeper is gone. */
  stopAccepting(): void {
    this.#server.close();
    for (const connection of this.#connections) if (connection.isAwaitingHello) connection.close();
  }

  /** Closes all connections. */
  closeConnections(): void {
    for (const connection of this.#connections) connection.close();
  }
}
