/** Tests that the leader verifies that a new file version's chunks exist before it proposes the command. */
import { expect } from 'chai';
import type { ArgumentOf } from '../../../../protocol/schema/operations.js';
import { startCluster } from '../scenario-helpers.js';
import { FileClient, pseudoRandomBytes, sha256 } from './file-client.js';

const THREE_CHUNK_BYTES = 1_200_000;

describe('chunk verification of a new file version', () => {
  it('rejects a version whose chunks no node has, or whose size does not match its chunk index', async () => {
    const cluster = await startCluster();
    const client = await FileClient.connect(cluster);
    const { time } = cluster.node('n1').groups.coordination.machine;
    const putArgument = (root: Buffer, size: number): ArgumentOf<'file.put'> => [
      'x',
      root,
      size,
      root,
      null,
      time,
      [...cluster.ids],
      null,
    ];
    const errorCodeOf = (name: string, argument: unknown) =>
      client.runCommand(name as 'file.put', argument as never).catch(({ code }) => code);
    expect(
      await errorCodeOf('file.describe', [putArgument(sha256(pseudoRandomBytes(10)), 10), ['text/plain', []]]),
    ).to.equal('RESTAGE');
    const index = pseudoRandomBytes(3 * 32);
    await client.stageChunks(index, 'n1');
    expect(await errorCodeOf('file.put', putArgument(sha256(index), THREE_CHUNK_BYTES))).to.equal('RESTAGE');
    expect(await errorCodeOf('file.put', putArgument(sha256(index), 2 * THREE_CHUNK_BYTES))).to.equal('INVALID');
  });
});
