/**
 * `nohup` starts a program that is to outlive its terminal: one that ignores SIGHUP. Node undoes that when it starts (ResetSignalHandlers in its
 * node.cc), and once more in every program that it starts itself. So `nohup` is known here by its traces, and what it wanted is done again.
 */
import { basename } from 'node:path';
import { readProcFile } from '../proc-text.js';

/** Where it leaves traces; '' where there is no such thing. */
export interface NohupEvidence {
  /** The variable `_`: most shells tell a program there by which path they have started it. */
  readonly startedAs: string;
  /** /proc/self/fdinfo/0: in place of a terminal GNU's gives an input that can only be written to. */
  readonly stdinInfo: string;
  /** /proc/<pid>/status of the parent: that of a command in a script ignores SIGHUP itself. */
  readonly parentStatus: string;
}

export function isUnderNohup({ startedAs, stdinInfo, parentStatus }: NohupEvidence): boolean {
  // The flags are octal, and their lowest two bits the way a file is open; SIGHUP is the lowest bit of the other.
  const isWriteOnly = /^flags:\s*\d*[15]$/m.test(stdinInfo);
  return basename(startedAs) === 'nohup' || isWriteOnly || /^SigIgn:\s*[\da-f]*[13579bdf]$/m.test(parentStatus);
}

/** True when this process is to go on after its terminal has gone. */
export function shouldOutliveTerminal(): boolean {
  cachedIsNohup ??= isUnderNohup({
    startedAs: process.env['_'] ?? '',
    stdinInfo: readProcFile('self/fdinfo/0'),
    parentStatus: readProcFile(`${process.ppid}/status`),
  });
  return cachedIsNohup;
}

/** Looked at once: the parent may end before this process does. */
let cachedIsNohup: boolean | undefined;

/** Words that start a program which ignores SIGHUP, as it would without Node in between. */
export function ignoringSighup(argv: readonly string[]): string[] {
  return ['sh', '-c', 'trap "" HUP; exec "$0" "$@"', ...argv];
}
