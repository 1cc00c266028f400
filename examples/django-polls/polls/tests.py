"""Run these with `python manage.py test`. They need no server and no NODE variable."""

from django.test import SimpleTestCase

from polls.state import node
from pyraft_fast.testing import Cluster


class PollTests(SimpleTestCase):
    def setUp(self):
        cluster = Cluster()
        self.addCleanup(cluster.close)
        cluster.replace(node)
        self.client.post("/polls", {"question": "Lunch?", "choice": ["soup", "salad"]})

    def test_every_vote_is_counted(self):
        for choice in "soup", "salad", "soup":
            self.client.post("/polls/1/votes", {"choice": choice})
        self.assertEqual(self.client.get("/polls/1").json()["votes"], {"soup": 2, "salad": 1})

    def test_mistakes_are_explained(self):
        response = self.client.post("/polls/1/votes", {"choice": "cake"})
        self.assertContains(response, "the choices are soup, salad", status_code=400)
        self.assertContains(self.client.get("/polls/2"), "no poll 2", status_code=404)
