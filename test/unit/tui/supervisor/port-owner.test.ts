/** Tests how the owner of a port that a node needs is identified and described to the user. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { describePortOwner, findPortOwner, type PortOwner } from '../../../../tui/supervisor/port-owner.js';
import { canRun, itIf } from '../../../support/conditional-tests.js';
import { frameMessage } from '../../../support/processes/raw-client.js';
import { welcome } from '../../../support/protocol/handshake-messages.js';

const LISTENER_PATH = fileURLToPath(new URL('../../../support/processes/port-listener.js', import.meta.url));

describe('identifying the owner of a port', () => {
  const other: PortOwner = {
    address: '127.0.0.1:7101',
    pid: 7,
    command: 'python3 -m http.server',
    cluster: null,
    data: null,
  };

  it('reports the cluster name and the process ID of a listening node', async () => {
    const server = createServer((socket) => {
      socket.on('data', () => socket.write(frameMessage(welcome({ cluster: 'shop#1' }))));
      socket.on('error', () => {});
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    expect(await findPortOwner(address)).to.deep.include({ address, cluster: 'shop#1', pid: process.pid, data: null });
    server.close();
  });

  // `lsof` is always installed on macOS.
  itIf({ lsof: canRun('lsof', '-v') }, 'finds the owning process on Linux and on macOS', () => {
    for (const platform of ['linux', 'darwin'])
      expect(execFileSync(process.execPath, [LISTENER_PATH, platform], { encoding: 'utf8' })).to.equal('true\n');
  });

  it('describes the owner, with the command to connect if it is another cluster', () => {
    expect(describePortOwner({ ...other, command: null, pid: null })).to.equal('another process.');
    expect(describePortOwner(other)).to.equal('"python3 -m http.server" (pid 7).');
    expect(describePortOwner({ ...other, cluster: 'shop#1' })).to.equal(
      'another cluster, shop. Connect to it with `concord --connect 127.0.0.1:7101`.',
    );
    expect(describePortOwner({ ...other, cluster: 'shop#1', data: "/home/ada/it's/data" })).to.equal(
      "another cluster, shop, with data in /home/ada/it's/data. " +
        "Open it with `concord --data '/home/ada/it'\\''s/data'`, or stop it with `concord down --data '/home/ada/it'\\''s/data'`.",
    );
  });
});
