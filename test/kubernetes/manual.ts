/** Runs the procedures of the manual, so that the scenarios test the commands that operators type. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { projectRoot } from '../mutations/project-files.js';
import { print } from '../support/report.js';
import type { TestKubernetes } from './test-kubernetes.js';

const PAGES = ['node/docs/containers.md', 'node/docs/changelog.md'];

/** Returns the lines of the first code block after a heading. */
function commandsUnder(heading: string): string[] {
  const text = PAGES.map((page) => readFileSync(join(projectRoot(), page), 'utf8')).join('\n');
  const block = new RegExp(`^#+ ${heading}\\n(?:(?!#).*\\n)*?\`\`\`\\n([^\`]+)\\n\`\`\``, 'm').exec(text)?.[1];
  if (block === undefined) throw new Error(`${PAGES.join(' and ')} have no commands under the heading "${heading}"`);
  return block.replace(/ \\\n +/g, ' ').split('\n');
}

/** Runs the commands under a heading. `adapt` replaces their example values, or returns '' to skip a command. */
export async function followManual(
  kubernetes: TestKubernetes,
  heading: string,
  adapt = (command: string) => command,
): Promise<void> {
  for (const command of commandsUnder(heading).map(adapt)) {
    if (command === '') continue;
    print(`$ ${command}`);
    await kubernetes.run(command);
  }
}
