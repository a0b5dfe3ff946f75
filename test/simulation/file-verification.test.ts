/** The leader checks that the chunks of a new file version exist before it proposes the command. */
import { expect } from 'chai';
import type { ArgumentOf } from '../../protocol/operations.js';
import { FileClient, noise, sha256 } from './file-client.js';
import { running } from './words.js';

const THREE_CHUNKS = 1_200_000;

describe('chunk verification of a new file version', () => {
  it('rejects a version whose chunks no node has, or whose size does not match its chunk index', async () => {
    const cluster = await running();
    const client = await FileClient.of(cluster);
    const { time } = cluster.node('n1').groups.coordination.machine;
    const put = (root: Buffer, size: number): ArgumentOf<'file.put'> => [
      'x',
      root,
      size,
      root,
      null,
      time,
      [...cluster.ids],
      null,
    ];
    const codeOf = (name: string, argument: unknown) =>
      client.run(name as 'file.put', argument as never).catch(({ code }) => code);
    expect(await codeOf('file.describe', [put(sha256(noise(10)), 10), ['text/plain', []]])).to.equal('RESTAGE');
    const index = noise(3 * 32);
    await client.stage(index, 'n1');
    expect(await codeOf('file.put', put(sha256(index), THREE_CHUNKS))).to.equal('RESTAGE');
    expect(await codeOf('file.put', put(sha256(index), 2 * THREE_CHUNKS))).to.equal('INVALID');
  });
});
