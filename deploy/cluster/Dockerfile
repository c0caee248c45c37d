# Put the wheel beside this file first: cargo xtask dist python && cp dist/*.whl deploy/cluster/
FROM python:3.13-slim
COPY *.whl /tmp/
RUN pip install --no-cache-dir /tmp/*.whl
COPY service.py web.py /
# A numeric user id, so that Kubernetes can check that it is not root.
USER 65534
CMD ["quark", "run", "/service.py"]
