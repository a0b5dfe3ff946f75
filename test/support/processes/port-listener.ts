/** A program that listens on a port and prints whether it is found as the owner. Argument: the platform to emulate. */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';

Object.defineProperty(process, 'platform', { value: process.argv[2] });
// A static import would load the module before the platform is replaced.
const { findPortOwner } = await import('../../../tui/supervisor/port-owner.js');
const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
await once(server, 'listening');
const { pid } = await findPortOwner(`127.0.0.1:${(server.address() as AddressInfo).port}`);
console.log(pid === process.pid);
process.exit();
