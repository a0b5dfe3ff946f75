/** Lists the imports of compiled files. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { build, type Plugin } from 'esbuild';

export interface Import {
  readonly file: string;
  readonly specifier: string;
}

const SCANNER: Plugin = {
  name: 'scanner',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /./ }, ({ kind }) => (kind === 'entry-point' ? undefined : { external: true }));
    // In a bundle, esbuild has renamed `require`, and no longer recognizes it.
    onLoad({ filter: /./ }, ({ path }) => ({
      contents: readFileSync(path, 'utf8').replace(/\b__require\(/g, 'import('),
    }));
  },
};

/** Returns the static imports, dynamic imports and `require` calls of JavaScript files, given relative to `root`. */
export async function listCodeImports(root: string, files: string[]): Promise<Import[]> {
  const { metafile } = await build({
    absWorkingDir: root,
    entryPoints: files,
    outdir: 'unused',
    bundle: true,
    format: 'esm',
    write: false,
    metafile: true,
    logLevel: 'silent',
    plugins: [SCANNER],
  });
  return Object.entries(metafile.inputs).flatMap(([file, { imports }]) =>
    imports.filter(({ path }) => path !== '<runtime>').map(({ path }) => ({ file, specifier: path })),
  );
}

/** Returns the imports of declaration files. A relative specifier names the imported declaration file. */
export function listTypeImports(root: string, files: string[]): Import[] {
  return files.flatMap((file) => {
    const code = readFileSync(join(root, file), 'utf8').replace(/\/\*.*?\*\//gs, '');
    const matches = code.matchAll(/(?:^(?:import|export) (?:.* from )?|\bimport\()['"](.+?)['"]/gm);
    return [...matches].map(([, path = '']) => ({ file, specifier: path.replace(/\.js$/, '.d.ts') }));
  });
}
