/** Tests the `--header` flag of `produce`. */
import { expect } from 'chai';
import { encode } from '../../../../../protocol/encoding/codec.js';
import {
  createCommandContext,
  FakeCluster,
  runForErrorCode,
  runForResult,
} from '../../../../support/tui/command-fakes.js';

describe('produce --header', () => {
  it('sends each header, and splits it at its first equals sign', async () => {
    const cluster = new FakeCluster({ 'queue.add': [[1, 'added']] });
    await runForResult(createCommandContext(cluster), 'produce jobs 5 --header a=1 --header "b=x y=z" --header=c=');
    const headers = Object.entries({ a: '1', b: 'x y=z', c: '' });
    expect(cluster.requests[0]?.argument).to.deep.equal([[[encode(5), [['headers', headers]]]]]);
  });

  it('rejects a header without a name or without an equals sign', async () => {
    for (const header of ['=1', 'a'])
      expect(
        await runForErrorCode(createCommandContext(new FakeCluster()), `produce jobs 5 --header ${header}`),
      ).to.equal('USAGE');
  });
});
