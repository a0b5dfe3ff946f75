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

/** Names each program that is not on `PATH`, with its package. */
export function findMissingPrograms(programs = Object.keys(PACKAGE_BY_PROGRAM) as readonly Program[]): string[] {
  const directories = (process.env['PATH'] ?? '').split(delimiter);
  return programs
    .filter((program) => !directories.some((directory) => existsSync(join(directory, program))))
    .map((program) => `${program} from the package ${PACKAGE_BY_PROGRAM[program]}`);
}
