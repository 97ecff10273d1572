# The image of 0.8.0, from which scenarios upgrade: today's image with that release's program and dependencies.
# docker build -f test/external/k8s/released.Dockerfile --build-arg CURRENT=ledgermq:VERSION -t ledgermq:released test/integration/upgrade/builds
ARG CURRENT
FROM $CURRENT
USER 0
ADD level-14.tar.gz /released
RUN rm -r dist && mv /released/package/dist /released/package/package.json . && \
  npm pkg delete devDependencies && npm install --omit=dev --ignore-scripts --no-audit
USER 10001:10001
