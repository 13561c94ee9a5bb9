"""Runs one part of the container test, inside the box that `run` has started for it."""

import os
import sys

import charts
import docker
import kubernetes
from support import DESK, say

DESK.mkdir()
os.chdir(DESK)
{"charts": charts, "docker": docker, "kubernetes": kubernetes}[sys.argv[1]].check()
say("passed")
