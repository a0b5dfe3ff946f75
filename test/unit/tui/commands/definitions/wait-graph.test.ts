/** Tests the text rendering of the wait-for graph of locks. */
import { expect } from 'chai';
import { findLockMode, type LockMode } from '../../../../../protocol/schema/services/locks.js';
import { drawWaitGraph, type WaitGraphEdge } from '../../../../../tui/commands/definitions/locks/wait-graph.js';

/**
 * Parses an edge. `14/1 a(x) 17/1(s)` means that session 14, owner 1 waits in mode x for lock `a`, which 17/1 holds in
 * mode s.
 */
function parseEdge(text: string): WaitGraphEdge {
  const [, waiter, lock, requestedMode, holder, heldMode] = /^(\S+) (\S+)\((.)\) (.+)\((.)\)$/.exec(text) ?? [];
  const createOwner = (name = '', mode = '') => {
    const [session, owner] = name.split('/').map(Number);
    return { session: session ?? 0, client: null, owner: owner ?? 0, mode: findLockMode(mode) ?? null };
  };
  return { waiter: createOwner(waiter, requestedMode), holder: createOwner(holder, heldMode), lock: lock ?? '' };
}

const renderEdges = (...edges: string[]) => drawWaitGraph(edges.map(parseEdge));

describe('rendering of lock wait chains', () => {
  it('reports that no lock has waiters', () => {
    expect(renderEdges()).to.deep.equal(['no lock has waiters']);
  });

  it('prints a tree for each holder that is not waiting, with its waiters indented below it', () => {
    expect(renderEdges('14/1 build(x) 17/1(s)', '15/1 build(x) 17/1(s)', '17/1 deploy(s) 20/1(x)', '9/1 a(x) 8/2(x)'))
      .to.deep //
      .equal([
        '20/1 holds deploy (exclusive)',
        '  17/1 waits for deploy (shared), held by 20/1 (exclusive)',
        '    14/1 waits for build (exclusive), held by 17/1 (shared)',
        '    15/1 waits for build (exclusive), held by 17/1 (shared)',
        '8/2 holds a (exclusive)',
        '  9/1 waits for a (exclusive), held by 8/2 (exclusive)',
      ]);
  });

  it('labels owners by client name, and adds IDs to distinguish owners of the same client', () => {
    const createOwner = (client: string, session: number, owner: number, mode: LockMode) => ({
      session,
      client,
      owner,
      mode,
    });
    const [ann, ben] = [createOwner('ann', 20, 1, 'x'), createOwner('ben', 17, 1, 's')];
    expect(drawWaitGraph([{ waiter: ben, holder: ann, lock: 'a' }])).to.deep.equal([
      'ann holds a (exclusive)',
      '  ben waits for a (shared), held by ann (exclusive)',
    ]);
    expect(drawWaitGraph([{ waiter: createOwner('ann', 20, 2, 's'), holder: ann, lock: 'a' }])).to.deep.equal([
      'ann (20/1) holds a (exclusive)',
      '  ann (20/2) waits for a (shared), held by ann (20/1) (exclusive)',
    ]);
  });

  it('prints the waiters below an owner only once if that owner waits for several holders', () => {
    expect(renderEdges('3/1 a(x) 1/1(s)', '3/1 a(x) 2/1(s)', '4/1 b(x) 3/1(x)')).to.deep.equal([
      '1/1 holds a (shared)',
      '  3/1 waits for a (exclusive), held by 1/1 (shared)',
      '    4/1 waits for b (exclusive), held by 3/1 (exclusive)',
      '2/1 holds a (shared)',
      '  3/1 waits for a (exclusive), held by 2/1 (shared), as above',
    ]);
  });

  it('distinguishes a waiter that is ahead in the queue from a holder', () => {
    expect(renderEdges('2/1 a(s) 1/1(-)')).to.deep.equal(['1/1', '  2/1 waits for a (shared), queued behind 1/1']);
  });

  it('terminates on a cycle and prints each of its edges', () => {
    expect(renderEdges('1/1 a(x) 2/1(x)', '2/1 b(x) 1/1(x)')).to.deep.equal([
      '2/1',
      '  1/1 waits for a (exclusive), held by 2/1 (exclusive)',
      '    2/1 waits for b (exclusive), held by 1/1 (exclusive), as above',
    ]);
  });

  it('prints one line per edge and per root, even for a densely connected graph', () => {
    const layers = Array.from({ length: 10 }, (_, i) => [`${2 * i + 1}/1`, `${2 * i + 2}/1`]);
    const edges = layers
      .slice(1)
      .flatMap((layer, i) =>
        layer.flatMap((waiterName) => (layers[i] ?? []).map((holderName) => `${waiterName} k${i}(s) ${holderName}(x)`)),
      );
    expect(renderEdges(...edges)).to.have.length(edges.length + 2);
  });
});
