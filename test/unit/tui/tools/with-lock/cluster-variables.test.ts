/** Tests the variables with which a guarded program inherits the cluster of `with-lock`. */
import { expect } from 'chai';
import { DEFAULT_OPTIONS, type GlobalOptions } from '../../../../../tui/config/global-options.js';
import { withClusterVariables } from '../../../../../tui/tools/with-lock/cluster-variables.js';

describe('the environment of a guarded program', () => {
  const connect = ['a:1', 'b:2'];
  const CONCORD_NODES = 'a:1,b:2';
  const environmentOf = (options: Partial<GlobalOptions>, environment = {}) =>
    withClusterVariables(environment, { ...DEFAULT_OPTIONS, ...options }, connect);

  it('has the name and addresses of a named cluster, but nothing of a secret file', () => {
    const secret = { secretFile: 'file', login: { by: 'secret', file: 'file' } } as const;
    expect(environmentOf({ connect, connectName: 'prod', ...secret })).to.eql({
      CONCORD_CONNECT: 'prod',
      CONCORD_NODES,
    });
  });

  it('replaces inherited variables that select another cluster', () => {
    const environment = { CONCORD_CONNECT: 'other', CONCORD_NODES: 'c:3', CONCORD_SECRET: 'own' };
    expect(environmentOf({ connect }, environment)).to.eql({
      ...environment,
      CONCORD_CONNECT: CONCORD_NODES,
      CONCORD_NODES,
    });
  });

  it("has only CONCORD_NODES for the cluster of this machine's node, whose login a nested command needs", () => {
    expect(environmentOf({ connect, isOwnNode: true })).to.eql({ CONCORD_NODES });
  });
});
