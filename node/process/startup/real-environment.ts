/** The production environment of a node: this machine's clocks, sockets, randomness, files and state stores. */

import type { Network } from '../../../protocol/platform/env.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import type { ActiveCertificate, Environment } from '../../environment/environment.js';
import { createProcessProbe } from '../../environment/process-probe.js';
import { realFileSystem, scratchFileSystem } from '../../environment/real-file-system.js';
import { createLmdbStores } from '../../storage/lmdb-store.js';

/** `tls` is set if the node has a certificate. */
export function createRealEnvironment(
  tls: { network: Network; certificate: ActiveCertificate } | null = null,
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

/** The environment of an offline command, which writes only temporary data through it. */
export function createScratchEnvironment(): Environment {
  return { ...createRealEnvironment(), files: scratchFileSystem, stores: createLmdbStores(scratchFileSystem) };
}
