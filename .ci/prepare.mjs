// The `prepare` script: builds dist/. `npm install --global` runs it in a fresh clone without installing the
// dependencies first, so it installs them if the compiler is missing.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';

// To prepare a git dependency, npm installs its temporary clone with the caller's flags. With --global it then links
// that clone into place and deletes it, and reports success for commands that do not exist.
const { _PACOTE_NO_PREPARE_: isFromGit, npm_config_global: isGlobal, npm_config_install_links: copies } = process.env;
if (isFromGit && isGlobal === 'true' && copies !== 'true') {
  process.stderr.write('To install Concord from a git URL, run: npm install --global --install-links URL\n');
  process.exit(1);
}

if (!existsSync('node_modules/typescript')) {
  // npm passes its own flags on as variables. These flags override the ones that would redirect the install.
  const local = ['--global=false', '--location=project', `--prefix=${process.cwd()}`, '--include=dev'];
  const { status } = spawnSync('npm', ['ci', '--ignore-scripts', ...local], { stdio: ['ignore', 2, 2] });
  if (status !== 0) process.exit(status ?? 1);
}
await import('./build.mjs');
