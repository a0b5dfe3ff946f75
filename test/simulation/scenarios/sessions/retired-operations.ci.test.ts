/** Tests that nodes refuse the retired operations in every kind of request, and keep them out of the log. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { isRetired, OPERATIONS, type OperationName, type ResultOf } from '../../../../protocol/schema/operations.js';
import { RandomChoices } from '../../../differential/random-choices.js';
import { ValueGenerator } from '../../../differential/value-generator.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, startCluster } from '../scenario-helpers.js';

const RETIRED = Object.entries(OPERATIONS).filter(([, operation]) => isRetired(operation));
const ORDINARY_VALUES = { hints: [], boundaryChance: 0, unusualChance: 0, names: ['jobs'] };

describe('a retired operation', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  beforeEach(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('app'));
    await cluster.result(client.queue('jobs').enqueue('job'));
  });

  it('is refused with its successor, also with a fencing token, and later commands of the session run', async () => {
    const generator = new ValueGenerator(new RandomChoices(1));
    const { token } = await cluster.result(client.lock('guard').acquire());
    expect(RETIRED).to.have.length(14);
    for (const [name, { kind, argument, supersededBy }] of RETIRED)
      for (const fence of [{}, { fence: `guard:${token}` }]) {
        const options = { ...fence, ...(name.startsWith('line.') ? { key: 'k' } : { queue: 'jobs' }) };
        const value = generator.generate(argument, ORDINARY_VALUES) as never;
        const error = await expectFailure(cluster, client[kind](name as OperationName, value, options));
        expect(error, name).to.include({ code: 'UNKNOWN_COMMAND', definite: true });
        expect(error.message).to.contain(`${name} is no longer served`).and.contain(`send ${supersededBy} instead`);
      }
    expect(await cluster.result(client.queue('jobs').dequeue())).to.include({ body: 'job' });
  });

  it('is refused in a batch, whose other commands run', async () => {
    const commands: [number, number, Buffer][] = [
      [0, OPERATIONS['queue.purge'].number, encode([''])],
      [0, OPERATIONS['queue.enqueue'].number, encode([encode('second')])],
    ];
    const { value } = await cluster.result(client.command('queue.batch', [['jobs'], commands], { queue: 'jobs' }));
    const [, failures] = value as ResultOf<'queue.batch'>;
    expect(failures.map(([position, code]) => [position, code])).to.deep.equal([[0, 'UNKNOWN_COMMAND']]);
    expect(failures[0]?.[2]).to.contain('send queue.clear instead');
    expect(await cluster.result(client.queue('jobs').size())).to.equal(2);
  });
});
