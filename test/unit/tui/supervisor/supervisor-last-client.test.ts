/** Tests that the supervisor notifies each attached CLI of whether the nodes stop when that CLI exits. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { connectToSupervisor } from '../../../../tui/supervisor/supervisor-client.js';
import { SupervisorServer } from '../../../../tui/supervisor/supervisor-server.js';
import type { AttachedSupervisor } from '../../../../tui/supervisor/types.js';

describe('last CLI attached to a supervisor', () => {
  const directory = mkdtempSync(join(tmpdir(), 'concord-last-'));
  const path = join(directory, 'socket');
  let keepsNodesRunning = false;
  const control = async () => {
    throw new Error('there are no nodes');
  };
  const host = { cluster: 'local', nodes: () => [], control, add: control, forget: control };
  const server = new SupervisorServer(
    {
      ...host,
      keepNodesRunning: () => {
        keepsNodesRunning = true;
      },
      shouldKeepNodesRunning: () => keepsNodesRunning,
    },
    () => false,
  );
  before(() => server.listen(path));
  after(() => {
    server.stopAccepting();
    server.closeConnections();
    rmSync(directory, { recursive: true });
  });

  async function attach(stay = false): Promise<AttachedSupervisor> {
    const supervisor = await connectToSupervisor(path, stay);
    if (supervisor === null) throw new Error('no supervisor is listening');
    return supervisor;
  }

  /** Resolves once the supervisor's `isLastAttached` equals `last`. */
  function waitForLastAttached(supervisor: AttachedSupervisor, last: boolean): Promise<void> {
    return new Promise((resolve) => {
      const check = () => {
        if (supervisor.isLastAttached === last) resolve();
      };
      supervisor.watch(check);
      check();
    });
  }

  it('attaches a CLI although silent connections have reached the connection limit', async () => {
    const silent = Array.from({ length: 64 }, () => connect(path).resume());
    await Promise.all(silent.map((socket) => once(socket, 'connect')));
    const supervisor = await attach();
    expect(supervisor.isLastAttached).to.equal(true);
    await supervisor.detach();
    for (const socket of silent) socket.destroy();
  });

  it('notifies a CLI whether it is the last one attached, as other CLIs attach and detach', async () => {
    const first = await attach();
    expect(first.isLastAttached).to.equal(true);
    const second = await attach();
    expect(second.isLastAttached).to.equal(false);
    await waitForLastAttached(first, false);
    await second.detach();
    await waitForLastAttached(first, true);
    const up = await attach(true);
    await up.detach();
    await waitForLastAttached(first, false);
    await first.detach();
  });
});
