/** Tests the stores of the adapters with a user who lacks the permission on their prefix. */
import { promisify } from 'node:util';
import { expect } from 'chai';
import { ConcordSessionStore } from '../../../protocol/client/adapters/express-session.js';
import { ConcordKeyvStore } from '../../../protocol/client/adapters/keyv.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';

describe('a store without permission on its prefix', () => {
  it('fails to count and to clear, instead of reporting that it is empty', async () => {
    await using secured = await CertifiedCluster.make({ nodes: 1 });
    const client = await secured.cluster.client({ secret: await secured.createUser('app', 'write key=allowed:*') });
    const codesOf = (prefix: string) => {
      const sessions = new ConcordSessionStore(client, { prefix: `${prefix}sessions-` });
      const calls = [
        promisify(sessions.length.bind(sessions))(),
        promisify(sessions.clear.bind(sessions))(),
        new ConcordKeyvStore(client, { prefix: `${prefix}keyv-` }).clear(),
      ];
      return Promise.all(calls.map((call) => call.then(() => 'ok').catch(({ code }) => code)));
    };
    expect(await codesOf('other:')).to.deep.equal(['FORBIDDEN', 'FORBIDDEN', 'FORBIDDEN']);
    expect(await codesOf('allowed:')).to.deep.equal(['ok', 'ok', 'ok']);
  });
});
