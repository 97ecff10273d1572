/**
 * Writes rocketmq-v2_pb.ts from rocketmq-v2.proto: `npm run -s definitions`. The two tools are fetched when it runs.
 * Nobody else needs them.
 */
import { execFileSync } from 'node:child_process';

const HERE = import.meta.dirname;
const template = {
  version: 'v2',
  inputs: [{ directory: HERE }],
  plugins: [{ local: 'protoc-gen-es', out: HERE, opt: ['target=ts', 'erasable_syntax=true', 'import_extension=ts'] }],
};
const packages = ['--package=@bufbuild/buf@1.76.0', '--package=@bufbuild/protoc-gen-es@2.17.0'];
execFileSync('npx', ['--yes', ...packages, 'buf', 'generate', '--template', JSON.stringify(template)], {
  cwd: HERE,
  stdio: 'inherit',
});
