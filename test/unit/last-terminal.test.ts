/** A keeper tells each terminal whether the nodes stop when it leaves. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { attachAt } from '../../tui/cluster/keeper-link.js';
import { Terminals } from '../../tui/cluster/terminals.js';
import type { AttachedKeeper } from '../../tui/cluster/types.js';

describe('last CLI attached to a supervisor', () => {
  const folder = mkdtempSync(join(tmpdir(), 'concord-last-'));
  const path = join(folder, 'socket');
  let isStaying = false;
  const order = async () => {
    throw new Error('there are no nodes');
  };
  const host = { cluster: 'local', nodes: () => [], order, add: order, forget: order };
  const terminals = new Terminals(
    {
      ...host,
      stay: () => {
        isStaying = true;
      },
      stays: () => isStaying,
    },
    () => false,
  );
  before(() => terminals.listen(path));
  after(() => {
    terminals.shut();
    terminals.close();
    rmSync(folder, { recursive: true });
  });

  async function attached(stay = false): Promise<AttachedKeeper> {
    const keeper = await attachAt(path, stay);
    if (keeper === null) throw new Error('no supervisor is listening');
    return keeper;
  }

  /** Resolves once the keeper says so. */
  function told(keeper: AttachedKeeper, last: boolean): Promise<void> {
    return new Promise((resolve) => {
      const look = () => {
        if (keeper.last === last) resolve();
      };
      keeper.watch(look);
      look();
    });
  }

  it('tracks whether it is the last CLI as others attach and detach', async () => {
    const first = await attached();
    expect(first.last).to.equal(true);
    const second = await attached();
    expect(second.last).to.equal(false);
    await told(first, false);
    await second.leave();
    await told(first, true);
    const up = await attached(true);
    await up.leave();
    await told(first, false);
    await first.leave();
  });
});
