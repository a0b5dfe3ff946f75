/**
 * Detects `nohup`, whose purpose is to ignore SIGHUP. Node.js resets that disposition at startup (ResetSignalHandlers
 * in node.cc) and in every child process, so this module infers `nohup` from its side effects and restores it.
 */
import { basename } from 'node:path';
import { readProcFile } from './procfs.js';

/** The evidence from which `nohup` is inferred. Each field is '' if it is unavailable. */
export interface NohupEvidence {
  /** The environment variable `_`, which most shells set to the path of the program that they started. */
  readonly underscoreVariable: string;
  /** /proc/self/fdinfo/0. GNU `nohup` replaces a terminal on stdin with a write-only descriptor. */
  readonly stdinInfo: string;
  /** The parent's /proc/<pid>/status. If a script runs under `nohup`, its shell ignores SIGHUP. */
  readonly parentProcStatus: string;
}

export function isUnderNohup({ underscoreVariable, stdinInfo, parentProcStatus }: NohupEvidence): boolean {
  // `flags` is octal, with the access mode in its lowest two bits. SIGHUP is the lowest bit of `SigIgn`.
  const isWriteOnly = /^flags:\s*\d*[15]$/m.test(stdinInfo);
  return (
    basename(underscoreVariable) === 'nohup' || isWriteOnly || /^SigIgn:\s*[\da-f]*[13579bdf]$/m.test(parentProcStatus)
  );
}

export function shouldOutliveTerminal(): boolean {
  cachedIsNohup ??= isUnderNohup({
    underscoreVariable: process.env['_'] ?? '',
    stdinInfo: readProcFile('self/fdinfo/0'),
    parentProcStatus: readProcFile(`${process.ppid}/status`),
  });
  return cachedIsNohup;
}

/** Cached, because detecting `nohup` reads the status of the parent process, which can exit first. */
let cachedIsNohup: boolean | undefined;

/** Wraps a command so that it ignores SIGHUP, as it would if Node.js had not started it. */
export function ignoringSighup(argv: readonly string[]): string[] {
  return ['sh', '-c', 'trap "" HUP; exec "$0" "$@"', ...argv];
}
