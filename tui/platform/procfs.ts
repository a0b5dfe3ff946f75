/** Reads process information from /proc on Linux. */
import { readFileSync } from 'node:fs';

/** Reads a file under /proc. Returns '' if the process has exited or is another user's, or if not on Linux. */
export function readProcFile(file: string): string {
  try {
    return readFileSync(`/proc/${file}`, 'latin1');
  } catch {
    return '';
  }
}

/** Decodes /proc/<pid>/stat. Times are in clock ticks. Empty input is reported as a zombie process. */
export function parseProcStat(stat: string) {
  // Field 2, the command name, is in parentheses and can itself contain them. proc(5) numbers fields from 1.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const field = (number: number) => fields[number - 3] ?? '';
  const [parent, userTicks, systemTicks] = [Number(field(4)), Number(field(14)), Number(field(15))];
  return { state: field(3) || 'Z', parent, userTicks, systemTicks, start: field(22), terminalDevice: Number(field(7)) };
}
