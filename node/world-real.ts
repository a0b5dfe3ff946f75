/** The real world: time, sockets and randomness of this machine (protocol/tcp.ts), its file system and its state stores. */

import type { Network } from '../protocol/env.js';
import { realEnv } from '../protocol/tcp.js';
import { createLmdbStores } from './storage/lmdb-store.js';
import { createProcessProbe } from './world/process.js';
import { realFileSystem } from './world/real-files.js';
import type { Environment, NodeCertificate } from './world/world.js';

/** What a node in a process of its own is handed. `certified`: where it has a certificate to show. */
export function createRealEnvironment(
  tls: { network: Network; certificate: NodeCertificate } | null = null,
): Environment {
  return {
    ...realEnv(),
    ...tls,
    wall: () => Date.now(),
    files: realFileSystem,
    stores: createLmdbStores(realFileSystem),
    process: createProcessProbe(),
  };
}
