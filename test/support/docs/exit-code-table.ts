/** Reads the table of a node's exit codes from the manual. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { projectRoot } from '../../mutations/project-files.js';

export function readExitCodeTable(): { code: number; cause: string; systemd: string; containers: string }[] {
  const page = readFileSync(join(projectRoot(), 'node/docs/deployment.md'), 'utf8');
  const table = page.split('\n\n').find((block) => block.startsWith('| Code | Cause |')) ?? '';
  return table
    .split('\n')
    .slice(2)
    .map((line) => {
      const [code, cause = '', systemd = '', containers = ''] = line.slice(2, -2).split(' | ');
      return { code: Number(code), cause, systemd, containers };
    });
}
