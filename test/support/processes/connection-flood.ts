import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { RealNode } from './real-node.js';

const FLOOD_PROGRAM = fileURLToPath(new URL('./hostile-load.js', import.meta.url));

/** Controls a process that sends invalid input to a test node, on 64 new connections every 100 ms. */
export class ConnectionFlood implements Disposable {
  readonly #child: ChildProcess;

  constructor(node: RealNode) {
    this.#child = fork(FLOOD_PROGRAM, [node.plan.listen], { stdio: 'inherit' });
  }

  start(): void {
    this.#child.send('on');
  }

  stop(): void {
    this.#child.send('off');
  }

  /** Resolves to the number of connections since the last `start`. */
  async countConnections(): Promise<number> {
    this.#child.send('count');
    const [count] = await once(this.#child, 'message');
    return count;
  }

  [Symbol.dispose](): void {
    this.#child.kill('SIGKILL');
  }
}
