/** Tests the syncs of a local file that the CLI writes. */
import { Readable } from 'node:stream';
import { expect } from 'chai';
import { writeDurably } from '../../../../tui/platform/local-file.js';

const PIECE = Buffer.alloc(1 << 19);

/** Returns `w` for each write and `s` for each sync, and the error if there is one. */
async function write(pieceCount: number, sync: (calls: string) => Promise<void> = async () => {}): Promise<string> {
  const calls: string[] = [];
  const file = {
    writeFile: async () => void calls.push('w'),
    sync() {
      calls.push('s');
      return sync(calls.join(''));
    },
  };
  await writeDurably(Readable.from(Array(pieceCount).fill(PIECE)), file).catch(({ message }) => calls.push(message));
  return calls.join('');
}

describe('a durable write of a local file', () => {
  it('syncs a small file once', async () => {
    expect(await write(1)).to.equal('ws');
  });

  it('syncs a large file after each MiB, and at its end', async () => {
    expect(await write(5)).to.equal('wwswwsws');
  });

  it('keeps writing during a slow sync', async () => {
    expect(await write(6, () => new Promise((resolve) => setImmediate(resolve)))).to.equal('wwswwwws');
  });

  for (const [pieceCount, calls] of [
    [3, 'wwsw EIO'],
    [9, 'wwsww EIO'],
  ] as const)
    it(`fails a file of ${pieceCount} pieces if only its first sync fails`, async () => {
      const failFirst = async (made: string) => (made === 'wws' ? Promise.reject(new Error(' EIO')) : undefined);
      expect(await write(pieceCount, failFirst)).to.equal(calls);
    });
});
