"""The real clients: how to install them, and the command of each driver."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[3]
DRIVERS = HERE / "drivers"
TOOLS = ROOT / "target/client-profiles"
FAULTLINE = os.environ.get("FAULTLINE", ROOT / "target/release/faultline")
JARS = Path(os.environ.get("KAFKA_HOME", Path.home() / ".cache/kafka-reference")) / "libs"

# The result if a situation uses a setting that the client does not have.
LACKS = "no such setting"

OLD_KAFKA_PYTHON = ["2.0.6", "2.2.21"]


def python(driver, packages="python"):
    return ["env", f"PYTHONPATH={TOOLS / packages}", sys.executable, DRIVERS / driver]


# The name of a profile, and the command of its driver.
CLIENTS = {
    "java": ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{TOOLS}:{JARS}/*", "Driver"],
    "librdkafka": python("with_librdkafka.py"),
    "kafka-python": python("with_kafka_python.py"),
    "kafka-python 2.2": python("with_kafka_python.py", "2.2.21"),
    "kafka-python 2.0": python("with_kafka_python.py", "2.0.6"),
    "aiokafka": python("with_aiokafka.py"),
    "sarama": [TOOLS / "go-driver", "sarama"],
    "franz-go": [TOOLS / "go-driver", "franz-go"],
    "kafka-go": [TOOLS / "go-driver", "kafka-go"],
    "kafkajs": ["node", TOOLS / "with_kafkajs.js"],
}


def install():
    """Installs the pinned clients and builds the drivers, as far as their sources have changed since the last time."""
    TOOLS.mkdir(parents=True, exist_ok=True)
    steps = {
        install_python: [HERE / "requirements.txt"],
        install_node: [*DRIVERS.glob("*.json")],
        copy_scripts: [*DRIVERS.glob("*.js")],
        build_go: [*DRIVERS.glob("go/*")],
        build_java: [*DRIVERS.glob("*.java")],
    }
    for step, sources in steps.items():
        stamp = TOOLS / f"{step.__name__}.done"
        if not stamp.exists() or any(source.stat().st_mtime > stamp.stat().st_mtime for source in sources):
            step()
            stamp.touch()
    sys.path.append(str(TOOLS / "python"))


def install_python():
    pip("python", "--requirement", HERE / "requirements.txt")
    for release in OLD_KAFKA_PYTHON:
        pip(release, f"kafka-python=={release}")


def install_node():
    for name in "package.json", "package-lock.json":
        shutil.copy(DRIVERS / name, TOOLS)
    subprocess.run(["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--silent"], cwd=TOOLS, check=True)


def copy_scripts():
    for script in DRIVERS.glob("*.js"):
        shutil.copy(script, TOOLS)


def build_go():
    subprocess.run(["go", "build", "-buildvcs=false", "-o", TOOLS / "go-driver"], cwd=DRIVERS / "go", check=True)


def build_java():
    subprocess.run(["javac", "-proc:none", "-cp", f"{JARS}/*", "-d", TOOLS, *DRIVERS.glob("*.java")], check=True)


def pip(folder, *packages):
    shutil.rmtree(TOOLS / folder, ignore_errors=True)
    options = ["--quiet", "--disable-pip-version-check", "--no-deps", "--target", TOOLS / folder]
    subprocess.run([sys.executable, "-m", "pip", "install", *options, *packages], check=True)
