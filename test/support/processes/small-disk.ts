/** A real file system of a given size: a tmpfs in a private mount namespace, which needs no privileges. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { tmpdir } from 'node:os';
import { canRun } from '../conditional-tests.js';

const mountScript = (bytes: number) => `mount -t tmpfs -o size=${bytes} tmpfs "$0"`;

export const CAN_MOUNT_SMALL_DISK = canRun('unshare', '-rm', 'sh', '-c', mountScript(1 << 20), tmpdir());

export class SmallDisk {
  /** The disk's root directory, as other processes of this user reach it. */
  readonly path: string;
  readonly #holder: ChildProcess;

  private constructor(holder: ChildProcess) {
    this.#holder = holder;
    this.path = `/proc/${holder.pid}/root${tmpdir()}`;
  }

  /** The disk exists until `remove`, or until this process exits and so closes the input of the holding process. */
  static async mount(bytes: number): Promise<SmallDisk> {
    const holder = spawn('unshare', ['-rm', 'sh', '-c', `${mountScript(bytes)} && echo && exec cat`, tmpdir()], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    const failed = once(holder, 'exit').then(() => true);
    if (await Promise.race([failed, once(holder.stdout, 'data').then(() => false)]))
      throw new Error('cannot mount a tmpfs');
    return new SmallDisk(holder);
  }

  remove(): void {
    this.#holder.stdin?.end();
  }
}
