/** Keeps the file of member addresses (`MEMBER_ADDRESSES_FILE`) up to date. */
import { chmod, rename, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { MEMBER_ADDRESSES_FILE } from '../../../protocol/config/member-addresses.js';
import type { NodeEvent } from '../../stats/node-event.js';

/** The log events after which the members or their addresses may have changed. */
const MEMBERSHIP_EVENTS: ReadonlySet<NodeEvent> = new Set(['member', 'peer up', 'peer down']);
/** Delay before the address file is written: events come in bursts, and some precede the change they announce. */
const WRITE_DELAY_MS = 200;

export class MemberAddressWriter {
  readonly #file: string;
  readonly #isEnabled: boolean;
  readonly #addresses: () => readonly string[];
  #lastWritten = '';
  #timer: NodeJS.Timeout | undefined;
  #writeQueue = Promise.resolve();

  /** Writes nothing unless the node's certificate is in the directory of `file`, as after `concord-node setup`. */
  constructor(cert: string, addresses: () => readonly string[], file = MEMBER_ADDRESSES_FILE) {
    this.#file = file;
    this.#isEnabled = dirname(cert) === dirname(file);
    this.#addresses = addresses;
  }

  onEvent(event: NodeEvent): void {
    if (!this.#isEnabled || !MEMBERSHIP_EVENTS.has(event)) return;
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      this.#writeQueue = this.#writeQueue.then(() => this.write());
    }, WRITE_DELAY_MS).unref();
  }

  /** Writes the address file. Never rejects, because the node does not need it and the next event retries. */
  async write(): Promise<void> {
    try {
      const addresses = this.#addresses();
      const text = addresses.map((address) => `${address}\n`).join('');
      // A node that has lost its data knows only its own address, and must not erase those of its peers.
      if (addresses.length < 2 || text === this.#lastWritten) return;
      const temporary = `${this.#file}.draft`;
      await writeFile(temporary, text);
      await chmod(temporary, 0o644);
      await rename(temporary, this.#file);
      this.#lastWritten = text;
    } catch {
      this.#lastWritten = '';
    }
  }
}
