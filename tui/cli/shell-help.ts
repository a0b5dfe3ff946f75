/** The text of `concord --help`, and the examples of the commands that exist only in a shell. */
import type { Command } from 'commander';
import { getCommandDefinition } from '../commands/parser/command-lookup.js';
import { formatDefinitionList, wrapParagraph } from '../commands/parser/text-layout.js';
import { HELP_TOPICS, type ShellFormName, type SubcommandName } from '../commands/parser/topics.js';

const HELP_WIDTH = 80;

/** These commands and the help text around them must fit in a terminal of 24 rows. */
const COMMON_COMMANDS: readonly SubcommandName[] = [
  'up',
  'down',
  'status',
  'doctor',
  'produce',
  'consume',
  'queues',
  'read',
  'write',
  'with-lock',
  'locks',
  'put',
  'get',
  'backup',
];

export const SHELL_EXAMPLES: Readonly<Record<ShellFormName, readonly string[]>> = {
  'with-lock': ['concord with-lock build --wait 30s --temp -- echo "holding the lock"'],
  doctor: ['concord doctor'],
  dashboard: ['concord dashboard --temp'],
  import: ['concord import bullmq redis://localhost:6379 --dry-run'],
  export: ['concord export bullmq redis://localhost:6379 --dry-run'],
  gateway: ['concord gateway --listen 127.0.0.1:7180 --temp'],
  invite: ['concord invite'],
  certs: ['concord certs ./certs', 'concord certs renew'],
  up: ['concord up', 'concord up --faults'],
  down: ['concord down'],
  drill: ['concord drill configs/drills/leader-killed.yaml', 'concord drill --watch leader-killed'],
  exec: ["concord exec 'enqueue(5)' 'dequeue --wait 5s' --temp", 'concord exec enqueue 5 --temp'],
  run: ['concord run configs/batches/tour.yaml --check'],
  bench: ['concord bench queue --seconds 3'],
  replay: ['concord replay outage.recording'],
  completion: ['source <(concord completion bash)', 'concord completion fish | source'],
};

export function formatExamples(name: ShellFormName): string {
  return ['Examples:', ...SHELL_EXAMPLES[name].map((example) => `  ${example}`)].join('\n');
}

export function formatProgramHelp(program: Command): string {
  const descriptions = new Map(program.commands.map((command) => [command.name(), command.description()]));
  const nameWidth = Math.max(...[...descriptions.keys()].map((name) => name.length));
  const formatSection = (title: string, names: readonly string[]) => {
    const rows = names.map((name) => [name, descriptions.get(name) ?? ''] as const);
    return `${title}:\n${formatDefinitionList(rows, HELP_WIDTH, nameWidth)}`;
  };
  const options = program
    .createHelp()
    .visibleOptions(program)
    .map(({ flags, description }) => [flags, description] as const);
  const sections = [
    'Usage: concord [options] [command] [arguments]',
    wrapText(program.description()),
    formatSection('Common commands', COMMON_COMMANDS),
    'All commands and options follow. For details, run `concord <command> --help`.',
    ...HELP_TOPICS.map(({ title, commands }) => formatSection(title, commands)),
    `Options:\n${formatDefinitionList(options, HELP_WIDTH)}`,
    wrapText(getCommandDefinition('exit').details),
  ];
  return `${sections.join('\n\n')}\n`;
}

function wrapText(text: string): string {
  return wrapParagraph(text, HELP_WIDTH).join('\n');
}
