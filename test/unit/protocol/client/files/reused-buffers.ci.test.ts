/** Tests uploads from sources that fill the same buffer again for each piece. */
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { expect } from 'chai';
import { describe, it } from 'mocha';
import { connect } from '../../../../../protocol/client/index.js';
import { pseudoRandomBytes } from '../../../../simulation/scenarios/files/file-client.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { FakeFiles } from '../../../../support/client/fake-files.js';
import { NarrowLink } from '../../../../support/client/narrow-link.js';

const FILE_SIZES = [40_000, 65_537, 300_000, 1_200_000];
const PIECE_SIZES = [9000, 16_384, 65_536, 100_000, 524_288, 700_000];

describe('uploads from a source that reuses its buffer', function () {
  this.timeout(60_000);

  for (let seed = 1; seed <= 3; seed++)
    it(`store the bytes that each piece had when the source yielded it (seed ${seed})`, async () => {
      const env = new FakeEnv(seed);
      const link = new NarrowLink(env);
      const fake = new FakeCluster(env);
      new FakeFiles(fake);
      const cluster = await env.result(connect({ nodes: fake.addresses, env: link.env }));
      link.kbit_per_s = 100_000;
      const pick = <T>(choices: readonly T[]) => choices[env.randomBelow(choices.length)] as T;

      /** Like a read of a file, it fills the buffer some time after the request, even if the upload has paused. */
      function createSource(data: Buffer, kind: string, pieceBytes: number): AsyncIterable<Buffer> {
        const reused = Buffer.alloc(pieceBytes);
        let offset = 0;
        const fill = async () => {
          await new Promise<void>((resume) => env.scheduler.after(1, resume));
          const length = data.copy(reused, 0, offset);
          offset += length;
          return length > 0 ? reused.subarray(0, length) : null;
        };
        const readAhead = async function* () {
          for (let next = fill(), piece = await next; piece !== null; piece = await next) {
            next = fill();
            yield piece;
          }
        };
        if (kind === 'generator') return readAhead();
        const stream: Readable = new Readable({ read: () => void fill().then((piece) => stream.push(piece)) });
        return stream;
      }

      const wrong: string[] = [];
      const roundTrip = async (i: number) => {
        const data = pseudoRandomBytes(pick(FILE_SIZES), 100 * seed + i);
        const method = pick(['put', 'append'] as const);
        const [kind, pieceBytes] = [pick(['stream', 'generator']), pick(PIECE_SIZES)];
        await cluster.files[method](`${i}`, createSource(data, kind, pieceBytes));
        if (!(await buffer(cluster.files.get(`${i}`))).equals(data))
          wrong.push(`${method} of ${data.length} bytes from a ${kind} in pieces of ${pieceBytes}`);
      };
      let isSettled = false;
      const all = Promise.all(Array.from({ length: 80 }, (_, i) => roundTrip(i)));
      void Promise.allSettled([all]).then(() => (isSettled = true));
      await env.until(() => isSettled, 600_000);
      await all;
      await env.result(cluster.close());
      expect(wrong).to.deep.equal([]);
    });
});
