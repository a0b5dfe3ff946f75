/** Checks that the programs that the Kubernetes scripts need are installed. */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';

const PACKAGE_BY_PROGRAM = {
  helm: 'kubernetes-helm (conda-forge)',
  kubectl: 'kubernetes-client (conda-forge)',
  'kube-apiserver': 'kubernetes-server (conda-forge)',
  'kube-controller-manager': 'kubernetes-server (conda-forge)',
  'kube-scheduler': 'kubernetes-server (conda-forge)',
  etcd: 'etcd (conda-forge)',
  ip: 'iproute2',
  unshare: 'util-linux',
  chroot: 'coreutils',
} as const;

type Program = keyof typeof PACKAGE_BY_PROGRAM;

/** Exits with code 2 if a program is not on `PATH`, and names each missing program and its package. */
export function requirePrograms(programs = Object.keys(PACKAGE_BY_PROGRAM) as readonly Program[]): void {
  const directories = (process.env['PATH'] ?? '').split(delimiter);
  const missing = programs.filter((program) => !directories.some((directory) => existsSync(join(directory, program))));
  for (const program of missing)
    process.stderr.write(`${program} is not on PATH: install the package ${PACKAGE_BY_PROGRAM[program]}\n`);
  if (missing.length > 0) process.exit(2);
}
