// Commits a directory as the whole content of a branch, because npm installs only the root of a git repository.
import { execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { resolve } from 'node:path';

/**
 * The directory must be inside the repository. The working tree and other branches do not change. If the branch already
 * has this content, no commit is made.
 */
export function commitTo(branch, directory, message) {
  const run = (args, env) => execFileSync('git', args, { cwd: directory, env, encoding: 'utf8' }).trim();
  // Reuses the author and date of HEAD, so that the same source produces the same commit.
  const [name, email, date] = run(['log', '-1', '--format=%an%n%ae%n%aI']).split('\n');
  const index = `${resolve(directory)}.index`;
  const env = {
    ...process.env,
    GIT_DIR: run(['rev-parse', '--absolute-git-dir']),
    GIT_WORK_TREE: resolve(directory),
    GIT_INDEX_FILE: index,
    ...{ GIT_AUTHOR_NAME: name, GIT_AUTHOR_EMAIL: email, GIT_AUTHOR_DATE: date },
    ...{ GIT_COMMITTER_NAME: name, GIT_COMMITTER_EMAIL: email, GIT_COMMITTER_DATE: date },
  };
  const git = (...args) => run(args, env);
  // The repository ignores build output.
  git('add', '--all', '--force', '.');
  const tree = git('write-tree');
  rmSync(index);
  const [parent, parentTree] = git('for-each-ref', '--format=%(objectname) %(tree)', `refs/heads/${branch}`).split(' ');
  if (parentTree === tree) return;
  const commit = git('commit-tree', tree, ...(parent ? ['-p', parent] : []), '-m', message);
  git('update-ref', `refs/heads/${branch}`, commit);
}
