/** A keeper tells each terminal whether the nodes stop when it leaves. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { connectToSupervisor } from '../../tui/cluster/keeper-link.js';
import { SupervisorServer } from '../../tui/cluster/terminals.js';
import type { AttachedSupervisor } from '../../tui/cluster/types.js';

describe('last CLI attached to a supervisor', () => {
  const folder = mkdtempSync(join(tmpdir(), 'concord-last-'));
  const path = join(folder, 'socket');
  let isStaying = false;
  const control = async () => {
    throw new Error('there are no nodes');
  };
  const host = { cluster: 'local', nodes: () => [], control, add: control, forget: control };
  const terminals = new SupervisorServer(
    {
      ...host,
      keepNodesRunning: () => {
        isStaying = true;
      },
      shouldKeepNodesRunning: () => isStaying,
    },
    () => false,
  );
  before(() => terminals.listen(path));
  after(() => {
    terminals.stopAccepting();
    terminals.closeConnections();
    rmSync(folder, { recursive: true });
  });

  async function attached(stay = false): Promise<AttachedSupervisor> {
    const keeper = await connectToSupervisor(path, stay);
    if (keeper === null) throw new Error('no supervisor is listening');
    return keeper;
  }

  /** Resolves once the keeper says so. */
  function told(keeper: AttachedSupervisor, last: boolean): Promise<void> {
    return new Promise((resolve) => {
      const look = () => {
        if (keeper.isLastAttached === last) resolve();
      };
      keeper.watch(look);
      look();
    });
  }

  it('tracks whether it is the last CLI as others attach and detach', async () => {
    const first = await attached();
    expect(first.isLastAttached).to.equal(true);
    const second = await attached();
    expect(second.isLastAttached).to.equal(false);
    await told(first, false);
    await second.detach();
    await told(first, true);
    const up = await attached(true);
    await up.detach();
    await told(first, false);
    await first.detach();
  });
});
